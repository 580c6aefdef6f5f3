package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/process"
)

// AllocationName is the name of the manager that runs workers as steps of the job that it runs in.
const AllocationName = "slurm-allocation"

// NewAllocation returns that manager's class.
func NewAllocation() *clustermanager.Class {
	return clustermanager.New(AllocationName, newAllocation, clustermanager.Version("1.0.0"))
}

// AllocatedNodes returns the number of nodes of the Slurm job that a process with this environment runs in, or 0.
func AllocatedNodes(getenv func(name string) string) int {
	n, _ := strconv.Atoi(getenv("SLURM_JOB_NUM_NODES"))
	return n
}

// UnusedNodesWarning returns what to tell a user whose workers all start on this machine, or "".
func UnusedNodesWarning(getenv func(name string) string) string {
	inParallelStep := cmp.Or(getenv("SLURM_STEP_NUM_NODES"), "1") != "1" // the other nodes run the same command
	if n := AllocatedNodes(getenv); n > 1 && !inParallelStep {
		return fmt.Sprintf("this Slurm job has %d nodes, but gdask uses only one machine; "+
			"to use all of them, choose the cluster manager %s, as in --cluster %[2]s", n, AllocationName)
	}
	return ""
}

// allocationConfig is the schema of plugins.cluster.slurm-allocation.config.
type allocationConfig struct {
	Options    []string `json:"options" doc:"additional srun options, such as --gres=gpu:4; they override the options that gdask sets"`
	Executable string   `json:"executable" doc:"path to this program on the nodes; defaults to its path on this machine"`
}

type allocation struct {
	clustermanager.JobTable[*step]
	config *allocationConfig
	slurm  config // for Slurm's commands
	job    string // its ID
	output io.Writer

	submitting sync.Mutex
	steps      []*step // that may be running; guarded by submitting
}

// step is the srun process of one worker.
type step struct {
	*clustermanager.Process
	pool, job, node string
	share           int // its index among the steps of its pool on its node

	checkNode sync.Once // List runs it after srun has exited
	lostNode  bool      // the result: the job no longer has the node
}

var (
	_ clustermanager.Checker       = (*allocation)(nil)
	_ clustermanager.OutputPrinter = (*allocation)(nil)
)

func newAllocation(c *allocationConfig) (*allocation, error) {
	if c.Executable != "" && !filepath.IsAbs(c.Executable) {
		return nil, sdk.FieldErrorf("executable", "%q is not an absolute path; it must start with /", c.Executable)
	}
	return &allocation{config: c, job: os.Getenv("SLURM_JOB_ID"), output: io.Discard}, nil
}

// PrintTo implements clustermanager.OutputPrinter.
func (a *allocation) PrintTo(out io.Writer) { a.output = out }

// Check implements clustermanager.Checker.
func (a *allocation) Check(ctx context.Context, _ clustermanager.Pool) error {
	_, err := a.nodes(ctx)
	return err
}

func (a *allocation) nodes(ctx context.Context) ([]string, error) {
	list := os.Getenv("SLURM_JOB_NODELIST")
	if a.job == "" || list == "" {
		return nil, errors.New("SLURM_JOB_ID and SLURM_JOB_NODELIST are not set, so there is no allocation to use; " +
			"run this inside sbatch or salloc, or choose the cluster manager slurm to submit jobs")
	}

	return a.expand(ctx, list)
}

// expand returns the nodes of a list such as node[1-3].
func (a *allocation) expand(ctx context.Context, list string) ([]string, error) {
	out, err := run(ctx, a.slurm.queryEnvironment(""), "scontrol", "show", "hostnames", list)
	if err == nil && strings.TrimSpace(out) == "" {
		err = fmt.Errorf("scontrol finds no nodes in the job's node list (%s)", list)
	}
	return strings.Fields(out), err
}

// Submit implements clustermanager.Manager.
func (a *allocation) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	nodes, err := a.nodes(ctx)
	if err != nil {
		return err
	}
	if len(pool.Command) == 0 {
		return fmt.Errorf("pool %s has no command", pool.ID)
	}

	program := a.config.Executable
	if program == "" {
		if program, err = sharedProgram(ctx, pool.Command[0]); err != nil {
			return err
		}
	}
	pool.Command = append([]string{program}, pool.Command[1:]...)

	gpus, err := a.gpusToRequest(ctx)
	if err != nil {
		return err
	}

	wrappers, err := installWrappers(len(nodes))
	if err != nil {
		_, _ = fmt.Fprintf(a.output, "gdask: warning: the tasks' own srun needs --nodelist=$SLURMD_NODENAME: %v\n", err)
	}

	a.submitting.Lock()
	defer a.submitting.Unlock()

	planned, shares := a.place(pool.ID, jobs, nodes)
	return a.Start(pool.ID, jobs, func(j clustermanager.Job) (s *step, err error) {
		s = planned[j.ID]
		launcher := a.throughSrun(pool, s.node, gpus[s.node], wrappers)
		launcher.Env[process.JobShareEnv] = fmt.Sprintf("%d/%d", s.share, slices.Max(shares[s.node])+1)
		if s.Process, err = clustermanager.StartLauncher(launcher, j, a.output); err != nil {
			return nil, err
		}

		a.steps = append(a.steps, s)
		go func() { // Close waits for the process
			<-s.Done()
			a.Notify()
		}()
		return s, nil
	})
}

// place puts each job on the node that has the fewest of its pool. It returns their steps, and the shares of each node
// that are then taken. A broken node gets its worker's replacement too, because the others are full.
func (a *allocation) place(pool string, jobs []clustermanager.Job, nodes []string) (steps map[string]*step, shares map[string][]int) {
	steps = map[string]*step{}
	shares = map[string][]int{}

	a.steps = slices.DeleteFunc(a.steps, func(s *step) bool { return s.Status().State == clustermanager.Ended })
	for _, s := range a.steps {
		if s.pool == pool {
			steps[s.job] = s
			shares[s.node] = append(shares[s.node], s.share)
		}
	}

	for _, j := range jobs {
		if steps[j.ID] != nil { // the submission is repeated
			continue
		}

		s := &step{pool: pool, job: j.ID}
		s.node = slices.MinFunc(nodes, func(x, y string) int { return len(shares[x]) - len(shares[y]) })
		for slices.Contains(shares[s.node], s.share) {
			s.share++
		}
		steps[j.ID] = s
		shares[s.node] = append(shares[s.node], s.share)
	}
	return steps, shares
}

// stopAtEndOfInput runs a worker, and asks it to stop once srun's input is closed. Slurm's own signals reach its tasks too.
const stopAtEndOfInput = `exec 3<&0; (read -r _ <&3; kill $$) >/dev/null 2>&1 & exec "$@" </dev/null 3<&-`

// throughSrun returns the pool with a command that runs its own as a step. If gpus is 0, it requests none explicitly.
func (a *allocation) throughSrun(pool clustermanager.Pool, node string, gpus int, wrappers string) clustermanager.Pool {
	hidden, env := stepEnvironment(os.Environ(), wrappers)
	maps.Copy(env, pool.Env)
	pool.Env = env

	command := []string{"/usr/bin/env", "-u", process.LifelineEnv, "-u", process.ExecFDEnv} // srun passes on no descriptors
	for _, name := range hidden {
		command = append(command, "-u", name)
	}

	command = append(command, "srun", "--jobid="+a.job, "--job-name=gdask-worker", "--nodelist="+node, "--nodes=1", "--ntasks=1",
		"--whole", "--cpu-bind=none", // all that the job has on the node
		"--overlap",  // the tasks may start steps too
		"--mpi=none", // and they are not ranks
		"--quiet", "--export=ALL", "--chdir="+a.slurm.request.jobDirectory())
	if gpus > 0 {
		command = append(command, "--gpus="+strconv.Itoa(gpus))
	}
	for _, o := range a.config.Options {
		command = append(command, optionWords(o)...)
	}

	script := fmt.Sprintf(`eval "$%s"; unset %[1]s; %s`, setupEnv, stopAtEndOfInput)
	pool.Command = slices.Concat(command, []string{"/bin/sh", "-c", script, "sh"}, pool.Command)
	return pool
}

// Status implements clustermanager.TableJob.
func (s *step) Status() clustermanager.JobStatus {
	status := s.Process.Status()
	status.Host = s.node
	status.Pid = 0 // that of srun, on this machine
	return status
}

package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler/programs"
	"github.com/gdask/gdask/core/scheduler/requests/workers"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/lifeline"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/worker"
)

// Environment variables for a job process, which re-executes this program. Its children
// must not inherit them.
const (
	jobOptionsEnv = process.JobOptionsEnv // jobOptions as JSON; may contain secrets
	jobWorkerEnv  = process.JobWorkerEnv  // worker name
)

// maxJobOptions is the maximum size of a job's encoded options, in bytes. Linux refuses
// to execute a program with a longer environment variable.
const maxJobOptions = 128<<10 - len(jobOptionsEnv) - 2

// jobOptions holds the options shared by all jobs in a pool.
type jobOptions struct {
	Class    string              // worker class, or a list with commas
	Worker   worker.StartOptions // Name is unset
	Plugins  plugins.Settings    // excludes in-process values
	LogLevel string              // minimum log level; "" means warn

	// The workers' own Python; see workersPython.
	Program     *interpreter.Program `json:",omitempty"` // only for jobs on the cluster's machine
	Environment string               `json:",omitempty"`

	// Settings that can be resolved only on the job's machine.
	AllCores   bool // use one thread per core
	AutoMemory bool // limit memory in proportion to the thread count

	PerNode float64   `json:",omitempty"` // see workersPerNode
	Share   nodeShare `json:",omitzero"`  // set by takeJob
}

// jobOptionsOf returns the job options for a pool.
func jobOptionsOf(s *poolSettings, o *LocalOptions) jobOptions {
	return jobOptions{
		PerNode:     workersPerNode(s),
		Class:       s.WorkerClass,
		Worker:      s.worker,
		AllCores:    s.allCores,
		AutoMemory:  s.hasAutoMemory() && !s.onThisMachine(),
		Environment: s.environment,
		Plugins:     o.Plugins,
		LogLevel:    o.Logger.GetLevel().String(),
	}
}

// pool builds the job description that is passed to the cluster manager. id and name
// identify the pool.
func (o jobOptions) pool(id, name string, timeLimit time.Duration) (clustermanager.Pool, error) {
	exe, err := os.Executable()
	if err != nil {
		return clustermanager.Pool{}, fmt.Errorf("cluster: cannot locate this executable to run worker jobs: %w", err)
	}
	if o.Plugins, err = o.Plugins.ForJob(); err != nil {
		return clustermanager.Pool{}, fmt.Errorf("cluster: %w", err)
	}

	text, err := json.Marshal(o)
	if err != nil {
		return clustermanager.Pool{}, fmt.Errorf("cluster: encoding worker options: %w", err)
	}
	if len(text) > maxJobOptions {
		return clustermanager.Pool{}, fmt.Errorf("cluster: worker options are too large for an environment variable: %d "+
			"bytes, limit is %d; pass certificates and large plugin configurations as files", len(text), maxJobOptions)
	}

	return clustermanager.Pool{
		ID:        id,
		Name:      name,
		Command:   []string{exe, "worker", o.Worker.Scheduler}, // the arguments are only for display in ps
		Env:       map[string]string{jobOptionsEnv: string(text)},
		Threads:   o.Worker.NThreads,
		Memory:    o.Worker.MemoryLimit,
		TimeLimit: timeLimit,
	}, nil
}

// newJob returns the job that runs the named worker.
func newJob(id, workerName string) clustermanager.Job {
	return clustermanager.Job{ID: id, Worker: workerName, Env: map[string]string{jobWorkerEnv: workerName}}
}

// jobRequested reports whether this process was started by a cluster manager.
func jobRequested() bool {
	_, ok := os.LookupEnv(jobOptionsEnv)
	return ok
}

// runJob runs the job's worker until it exits.
func runJob() error {
	run, err := takeJob()
	if err != nil {
		return err
	}

	gdask.SilenceInterrupts() // the cluster already prints the hint about a second Ctrl-C
	gdask.Main(run)
	return nil
}

// takeJob returns the function that a job process runs. It unsets the job's environment
// variables so that child processes do not also act as the job.
func takeJob() (run func(ctx context.Context) error, err error) {
	text := os.Getenv(jobOptionsEnv)
	name := os.Getenv(jobWorkerEnv)
	share := os.Getenv(process.JobShareEnv)
	origin := command.ParseOrigin(os.Getenv(command.OriginEnv))
	line, err := lifeline.Open(os.Getenv(process.LifelineEnv))
	isChild := os.Getenv(process.LifelineEnv) != ""
	process.CloseExecutable()

	for _, variable := range []string{jobOptionsEnv, jobWorkerEnv, process.JobShareEnv, command.OriginEnv, process.LifelineEnv} {
		err = errors.Join(err, os.Unsetenv(variable))
	}

	o, parseErr := parseJobOptions(text)
	err = errors.Join(err, parseErr, restoreVariables())
	if err != nil {
		return nil, fmt.Errorf("worker %s: invalid job options in %s: %w", name, jobOptionsEnv, err)
	}

	var s nodeShare
	if _, err := fmt.Sscanf(share, "%d/%d", &s.Index, &s.Count); err == nil && s.Index >= 0 && s.Index < s.Count {
		o.Share = s.within(o.PerNode)
	}

	o.Worker.Name = name
	o.Worker.Environment = origin.AddTo(o.Worker.Environment)
	o.Plugins.Logger = logs.NewOutput(hclog.LoggerOptions{
		Name:       "gdask",
		Level:      hclog.LevelFromString(cmp.Or(o.LogLevel, "warn")),
		Output:     os.Stderr,
		JSONFormat: isChild, // the parent process logs the entries
	})

	return func(ctx context.Context) error {
		if line != nil {
			defer lifeline.IgnoreBrokenPipes()()
			var stop func()
			ctx, stop = process.EndWithParent(ctx, line)
			defer stop()
		}

		defer schedulerfile.RemoveAbandoned() // left behind if this worker's scheduler was killed

		if err := o.run(ctx); err != nil {
			return fmt.Errorf("worker %s: %w", name, err)
		}
		return nil
	}, nil
}

// restoreVariables sets the variables that the cluster manager has passed under other names.
func restoreVariables() (err error) {
	for _, entry := range os.Environ() {
		if carrier, variable, _ := strings.Cut(entry, "="); strings.HasPrefix(carrier, process.JobVariablePrefix) {
			name, value, _ := strings.Cut(variable, "=")
			err = errors.Join(err, os.Unsetenv(carrier), os.Setenv(name, value))
		}
	}
	return err
}

func parseJobOptions(text string) (o jobOptions, err error) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // plugin configurations may contain large integers
	err = d.Decode(&o)
	return o, err
}

// run runs the worker until it exits or ctx is done. In the latter case the worker first
// transfers its results to other workers.
func (o jobOptions) run(ctx context.Context) (err error) {
	if err := errors.Join(o.fitMachine(machine.LocalCapacity()), o.takeGPUs()); err != nil {
		return err
	}

	classes, err := NewHost(o.Plugins)
	if err != nil {
		return err
	}

	python := &workersPython{program: o.Program}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		err = errors.Join(err, classes.Close(ctx), python.close(ctx))
	}()

	executable, _ := os.Executable() // without it, nothing is held
	defer holdProgram(ctx, executable)()

	w, err := o.start(ctx, classes, python)
	if err != nil {
		if ctx.Err() != nil { // cancelled before the worker joined
			return nil
		}
		return classes.ExplainInJob(err)
	}

	select {
	case <-w.Done():
		return classes.ExplainInJob(w.Err())
	case <-ctx.Done():
		return nil
	}
}

// holdProgram keeps the job's executable from being evicted, if a cluster manager has copied it into the user's program
// store. That manager could not take the store's locks, so the job also evicts the earlier copies.
func holdProgram(ctx context.Context, path string) (release func()) {
	if !program.ValidID(filepath.Base(path)) {
		return func() {}
	}

	store, err := program.OpenStore(program.StoreOptions{Directory: filepath.Dir(path), Size: math.MaxInt64}) // it evicts only by age
	info, statErr := os.Stat(path)
	if err != nil || statErr != nil {
		return func() {}
	}
	held, err := store.Hold(ctx, filepath.Base(path), info.Size())
	if err != nil {
		return func() {}
	}

	_ = store.MakeRoom(0) // the worker reports a full store when it needs room
	return func() { _ = held.Close() }
}

// start obtains the job's worker class and Python, and starts its worker.
func (o jobOptions) start(ctx context.Context, classes *plugins.WorkerClasses, python *workersPython) (worker.Handle, error) {
	if err := classes.JoinCluster(ctx, o.Class, o.Worker); err != nil {
		return nil, err
	}

	if err := o.receiveEnvironment(ctx, classes, python); err != nil {
		return nil, err
	}
	python.applyTo(classes)

	return classes.StartWorker(ctx, o.Class, o.Class == worker.Threadpool, o.Worker)
}

var _ workers.PluginSource = clientPools{}

// FindPlugin tells a job which file to run for one of its worker classes.
func (c clientPools) FindPlugin(m *delivery.Find) (*delivery.Plugin, programs.Reader) {
	if m.Class == receivingClass {
		for _, p := range c.allPools() {
			p.apply(pool.Receiving{Name: m.Worker})
		}
		return nil, nil
	}

	owner := c.currentRevision().pluginSet
	classes, _ := owner.classes.(*plugins.WorkerClasses)
	for _, p := range c.allPools() {
		if p.spec().Name == state.PoolOf(m.Worker) {
			job, _ := p.jobOf(m.Worker)
			spec := p.specOf(job)
			owner = spec.owner
			classes = spec.host()
		}
	}

	for i := range owner.pools {
		s := &owner.pools[i]
		if classes != nil && !s.isLocal() && slices.Contains(plugins.SplitClasses(s.WorkerClass), m.Class) {
			return classes.PluginForJob(m)
		}
	}
	return nil, nil
}

// Package slurm implements the built-in cluster manager that runs workers as Slurm jobs,
// using sbatch, squeue and scancel. Select it on the command line:
//
//	gdask --cluster=slurm --host=0.0.0.0
//
// or in a configuration file:
//
//	cluster: {manager: slurm, host: 0.0.0.0, n-workers: 10, threads-per-worker: 4, memory-limit: 8GiB}
//	plugins: {cluster: {slurm: {config: {partition: main, account: physics}}}}
//
// Each worker runs in its own job, with its pool's thread count, memory limit and time
// limit. If these are unset, the worker uses Slurm's default allocation, usually one CPU.
// The program must be available on the nodes, either at the same path, as in a shared
// home directory, or at the configured path. Binaries built by "go run" are copied to the
// home directory.
//
// Worker options, including the cluster's token, are passed in the job's environment,
// which Slurm shows only to the user and administrators.
//
// The user's sbatch options and environment variables override the corresponding gdask
// options. For example, --mem-per-cpu replaces --mem.
//
// Slurm 21.08 through 26.05 is supported. Accounting is not required.
//
// All job state is stored in Slurm: each job's name contains its pool and job IDs, so a
// restarted manager or cluster can adopt its jobs.
//
// [Script] and [Site] submit and observe users' own job scripts with the same commands.
//
// A second manager, slurm-allocation, submits no jobs. Inside sbatch or salloc, it starts a
// worker on each node of that job with srun.
package slurm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// Name is the manager's name in configuration.
const Name = "slurm"

// New returns the manager's class.
func New() *clustermanager.Class {
	return clustermanager.New(Name, newManager, clustermanager.Version("1.0.0"))
}

type manager struct {
	config     *config
	submitting chan struct{} // semaphore held while submitting jobs
	output     *follower     // nil if job output is not printed
	now        func() time.Time

	mu    sync.Mutex
	pools map[string]bool // pools with submitted jobs
	alive map[string]bool // pools that had unfinished jobs when they were last listed
	polls map[string]poll // by pool
}

var (
	_ clustermanager.Checker       = (*manager)(nil)
	_ clustermanager.Renderer      = (*manager)(nil)
	_ clustermanager.LogReader     = (*manager)(nil)
	_ clustermanager.OutputPrinter = (*manager)(nil)
	_ clustermanager.Closer        = (*manager)(nil)
)

func newManager(c *config) (*manager, error) {
	if err := c.check(); err != nil {
		return nil, err
	}

	return &manager{
		config:     c,
		submitting: make(chan struct{}, 1),
		now:        time.Now,
		pools:      map[string]bool{},
		alive:      map[string]bool{},
		polls:      map[string]poll{},
	}, nil
}

// PrintTo implements clustermanager.OutputPrinter.
func (m *manager) PrintTo(out io.Writer) { m.output = newFollower(out) }

// Close implements clustermanager.Closer. It keeps non-empty job output so that users can
// investigate worker failures.
func (m *manager) Close(context.Context) error {
	if m.output != nil {
		m.output.close()
	}

	dir, err := m.config.logDirectory()
	if err != nil || dir == noLogs {
		return err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for pool := range m.pools {
		if !m.alive[pool] { // otherwise the cluster is restarting, and its jobs keep writing
			removeLogs(filepath.Join(dir, pool), isEmptyLog)
		}
	}
	return nil
}

// Submit implements clustermanager.Manager. It lists the existing jobs first, because the
// controller may have accepted an earlier submission without responding.
func (m *manager) Submit(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	select {
	case m.submitting <- struct{}{}: // serialize calls so that each sees the earlier jobs
		defer func() { <-m.submitting }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	known := m.readQueue(ctx, 0)
	if known.err != nil {
		return known.err
	}
	m.config.removeOldLogs(known.jobs, time.Now())

	missing := slices.DeleteFunc(slices.Clone(jobs), func(j clustermanager.Job) bool {
		return slices.ContainsFunc(known.jobs, func(k slurmJob) bool { return k.pool == pool.ID && k.id == j.ID })
	})
	if len(missing) == 0 {
		return nil
	}

	pool, err := m.prepare(ctx, pool)
	if err != nil {
		return err
	}

	for _, a := range arrays(missing) {
		if err := m.submitArray(ctx, pool, a); err != nil {
			return err
		}
	}

	return nil
}

// prepare sets up what a pool's jobs need and returns the pool with the command to run on
// the nodes.
func (m *manager) prepare(ctx context.Context, pool clustermanager.Pool) (clustermanager.Pool, error) {
	m.mu.Lock()
	m.pools[pool.ID] = true
	m.mu.Unlock()

	if err := m.config.makeLogDirectory(pool.ID); err != nil {
		return pool, err
	}
	if len(pool.Command) == 0 || m.config.settingsOf(pool.Name).Executable != "" {
		return pool, nil
	}

	path, err := sharedProgram(ctx, pool.Command[0])
	pool.Command = append([]string{path}, pool.Command[1:]...)
	return pool, err
}

// submitArray submits jobs with one sbatch call. If Slurm rejects that many, it splits
// them into smaller arrays.
func (m *manager) submitArray(ctx context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error {
	s, err := m.submission(pool, jobs)
	if err != nil {
		return err
	}

	var id string
	sbatch := func(args ...string) (err error) {
		id, err = runIn(ctx, m.config.request.jobDirectory(), jobEnvironment(m.config.environ(), pool.Env), s.script(), "sbatch", args...)
		return err
	}

	// sbatch itself accepts a job that excludes the only suitable nodes, which then waits forever.
	args := s.arguments()
	if avoiding := append(s.arguments(), s.exclusion()); len(pool.AvoidHosts) > 0 && sbatch(append(avoiding, "--test-only")...) == nil {
		args = avoiding
	}

	err = sbatch(args...)
	if err == nil {
		m.config.queue().remember(ctx, strings.TrimSpace(id), jobName(pool.ID, jobs[0].ID, len(jobs) > 1))
		m.expectChange()
		m.follow(pool.ID, jobs)
		return nil
	}
	if len(jobs) == 1 || !isSubmitLimitError(err) {
		return err
	}

	for _, part := range [][]clustermanager.Job{jobs[:len(jobs)/2], jobs[len(jobs)/2:]} {
		if err := m.submitArray(ctx, pool, part); err != nil {
			return err
		}
	}
	return nil
}

// isSubmitLimitError reports whether a smaller submission might succeed.
func isSubmitLimitError(err error) bool {
	return strings.Contains(err.Error(), "Invalid job array specification") ||
		strings.Contains(err.Error(), "job submit limit")
}

func (m *manager) submission(pool clustermanager.Pool, jobs []clustermanager.Job) (submission, error) {
	if len(pool.Command) == 0 {
		return submission{}, fmt.Errorf("pool %s has no command", pool.ID)
	}

	settings := m.config.settingsOf(pool.Name)
	m.config.request.applyTo(&settings, pool)
	if settings.Executable != "" {
		pool.Command = append([]string{settings.Executable}, pool.Command[1:]...)
	}

	s := submission{pool: pool, jobs: jobs, settings: settings, output: noLogs}
	dir, err := m.config.logDirectory()
	if err != nil || dir == noLogs {
		return s, err
	}

	index := "0"
	if len(jobs) > 1 {
		index = "%a"
	}

	s.output = filepath.Join(strings.ReplaceAll(dir, "%", "%%"), pool.ID, outputName(jobs[0].ID, index))
	return s, nil
}

// follow starts printing the output of an array's jobs.
func (m *manager) follow(pool string, jobs []clustermanager.Job) {
	dir, err := m.config.logDirectory()
	if m.output == nil || err != nil || dir == noLogs {
		return
	}

	for _, j := range jobs {
		index := indexOf(j.ID, jobs[0].ID)
		name := outputName(jobs[0].ID, strconv.Itoa(index))
		m.output.add(pool, j, filepath.Join(dir, pool, name))
	}
}

// Render implements clustermanager.Renderer.
func (m *manager) Render(_ context.Context, pool clustermanager.Pool, job clustermanager.Job) (string, error) {
	s, err := m.submission(pool, []clustermanager.Job{job})
	if err != nil {
		return "", err
	}
	return s.text(), nil
}

// List implements clustermanager.Manager.
func (m *manager) List(ctx context.Context, pool string) ([]clustermanager.JobStatus, error) {
	known := m.pollQueue(ctx, pool)
	if known.err != nil {
		return nil, known.err
	}

	var list []clustermanager.JobStatus
	var duplicates []slurmJob
	for _, j := range known.jobs {
		if j.pool != pool {
			continue
		}

		s := j.jobStatus(known.started)
		if s.Cause == clustermanager.Failed && j.exit.signal == int(syscall.SIGKILL) {
			if line := m.findOOMMessage(ctx, pool, j.id); line != "" {
				s.Cause = clustermanager.OutOfMemory
				s.ExitCode = 0
				s.Reason = j.describe(line + oomHint)
			}
		}

		if s.State == clustermanager.Ended && m.output != nil {
			m.output.markFinished(pool, j.id)
		}

		switch {
		case !slices.ContainsFunc(list, func(l clustermanager.JobStatus) bool { return l.ID == j.id }):
			list = append(list, s)
		case s.State != clustermanager.Ended:
			duplicates = append(duplicates, j)
		}
	}

	m.mu.Lock()
	m.alive[pool] = slices.ContainsFunc(list, func(s clustermanager.JobStatus) bool {
		return s.State != clustermanager.Ended
	})
	m.mu.Unlock()

	// A hung controller may accept a job after the submission was retried. Keep the first
	// and cancel the duplicates.
	return list, m.cancelJobs(ctx, duplicates)
}

// Cancel implements clustermanager.Manager. Slurm sends SIGTERM, followed by SIGKILL
// after the cluster-wide KillWait period, so the job is killed even if this process has
// exited by then.
func (m *manager) Cancel(ctx context.Context, pool string, ids []string, _ time.Duration) error {
	known := m.readQueue(ctx, 0)
	if known.err != nil {
		return known.err
	}

	var active []slurmJob
	for _, j := range known.jobs {
		if j.pool == pool && slices.Contains(ids, j.id) && j.state != "COMPLETING" &&
			j.jobStatus(m.now()).State != clustermanager.Ended {
			active = append(active, j)
		}
	}
	return m.cancelJobs(ctx, active)
}

// cancelJobs cancels jobs. Jobs that finish concurrently do not cause an error.
func (m *manager) cancelJobs(ctx context.Context, jobs []slurmJob) error {
	numbers := map[string][]string{} // by cluster, since Slurm job IDs are unique only within one
	for _, j := range jobs {
		numbers[j.cluster] = append(numbers[j.cluster], j.number)
	}

	var errs []error
	for cluster, jobNumbers := range numbers {
		args := append([]string{"--quiet"}, jobNumbers...)
		_, err := run(ctx, m.config.queryEnvironment(cluster), "scancel", args...)
		errs = append(errs, err)
		m.expectChange()
	}
	return errors.Join(errs...)
}

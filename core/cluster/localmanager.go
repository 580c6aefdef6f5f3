package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/worker"
)

// localManagerName names the manager that runs workers in this process or as child processes.
const localManagerName = "local"

// maxFinishedJobs is the number of finished jobs kept for their logs after List has reported them.
const maxFinishedJobs = 100

// maxCloseErrors is the maximum number of worker shutdown errors that Close returns.
const maxCloseErrors = 10

// localManager manages a pool of workers that run in this process or as its children.
type localManager struct {
	clustermanager.Notifier
	ctx    context.Context // cancelled when the manager closes
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex
	template localTemplate // for the next jobs
	jobs     map[string]*localJob
	reported []string // IDs of jobs that List reported as finished, oldest first
	errs     []error  // most recent worker shutdown errors

	refusedConfig error // most recent configuration error from a plugin
}

// localTemplate says how to start a worker.
type localTemplate struct {
	classes workerClasses
	class   string
	options worker.StartOptions // per-worker options, except name and memory limit
}

// localJob tracks one worker over its lifetime.
type localJob struct {
	localTemplate
	status   clustermanager.JobStatus
	name     string             // worker name
	memory   int64              // memory limit in bytes; 0 means unlimited
	worker   worker.Handle      // nil while starting
	cancel   context.CancelFunc // aborts startup
	grace    time.Duration      // shutdown grace period, set by Cancel
	stopping bool
	reported bool // List has reported the job as finished
}

var (
	_ clustermanager.Watcher   = (*localManager)(nil)
	_ clustermanager.LogReader = (*localManager)(nil)
	_ clustermanager.Closer    = (*localManager)(nil)
)

func newLocalManager(classes workerClasses, class string, o worker.StartOptions) *localManager {
	m := &localManager{template: localTemplate{classes: classes, class: class, options: o}, jobs: map[string]*localJob{}}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	return m
}

func (m *localManager) use(t localTemplate) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.template = t
}

// Submit starts all workers concurrently and does not wait for them.
func (m *localManager) Submit(_ context.Context, pool clustermanager.Pool, jobs []clustermanager.Job) error { //nolint:contextcheck // workers outlive the call
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, j := range jobs {
		if m.jobs[j.ID] != nil {
			continue
		}

		ctx, cancel := context.WithCancel(m.ctx)
		job := &localJob{
			localTemplate: m.template,
			status:        clustermanager.JobStatus{ID: j.ID, State: clustermanager.Queued},
			name:          j.Worker,
			memory:        pool.Memory,
			cancel:        cancel,
		}
		m.jobs[j.ID] = job
		m.wg.Go(func() { m.run(ctx, job) })
	}

	m.Notify()
	return nil
}

// run starts a worker and waits for it to exit.
func (m *localManager) run(ctx context.Context, j *localJob) {
	defer j.cancel()

	o := j.options
	o.Name = j.name
	o.MemoryLimit = j.memory
	o.Environment = command.Origin{Kind: command.FromCluster}.AddTo(o.Environment)

	w, err := j.classes.StartWorker(ctx, j.class, j.class == worker.Threadpool, o)
	if err != nil {
		m.markFinished(j, clustermanager.Failed, m.startFailed(j.class, err))
		return
	}

	m.mu.Lock()
	j.worker = w
	j.status.State = clustermanager.Running
	j.status.Pid = w.Pid()
	stopping := j.stopping
	m.Notify()
	m.mu.Unlock()

	if stopping { // the job was cancelled during startup
		m.stop(ctx, j)
		return
	}

	select {
	case <-w.Done():
	case <-ctx.Done(): // the job was cancelled or the manager is closing
		return
	}

	if err := w.Err(); err != nil {
		m.markFinished(j, clustermanager.Failed, err)
		return
	}
	m.markFinished(j, clustermanager.Succeeded, nil)
}

func (m *localManager) markFinished(j *localJob, cause clustermanager.Cause, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if j.status.State == clustermanager.Ended {
		return
	}

	j.status.State = clustermanager.Ended
	j.status.Cause = cause
	if err != nil {
		j.status.Reason = err.Error()
	}
	m.Notify()
}

// List returns all jobs; the manager has only one pool. Finished jobs are dropped only
// after List has reported them, and in the order they finished instead of the order they
// started, so the pool sees every exit, even the oldest worker's.
func (m *localManager) List(ctx context.Context, _ string) ([]clustermanager.JobStatus, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if err := ctx.Err(); err != nil {
		return nil, err // the caller would discard the list
	}

	out := make([]clustermanager.JobStatus, 0, len(m.jobs))
	for id, j := range m.jobs {
		out = append(out, j.status)
		if j.status.State == clustermanager.Ended && !j.reported {
			j.reported = true
			m.reported = append(m.reported, id)
		}
	}

	for len(m.reported) > maxFinishedJobs {
		delete(m.jobs, m.reported[0])
		m.reported = m.reported[1:]
	}
	return out, nil
}

// Cancel stops workers without waiting for them to exit.
func (m *localManager) Cancel(ctx context.Context, _ string, ids []string, grace time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, id := range ids {
		j := m.jobs[id]
		if j == nil || j.stopping || j.status.State == clustermanager.Ended {
			continue
		}

		j.stopping = true
		j.grace = grace

		if j.worker == nil {
			j.cancel()
			continue
		}
		m.wg.Go(func() { m.stop(ctx, j) })
	}

	return nil
}

// stop stops a worker and waits for it to exit, even if ctx is cancelled.
func (m *localManager) stop(ctx context.Context, j *localJob) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), j.grace)
	defer cancel()

	err := j.worker.Stop(ctx, "no longer needed by the cluster")
	if err != nil {
		m.mu.Lock()
		excess := max(0, len(m.errs)-maxCloseErrors+1)
		m.errs = append(m.errs[excess:], fmt.Errorf("worker %s: %w", j.worker.Name(), err))
		m.mu.Unlock()
	}

	if host, ok := j.classes.(*plugins.WorkerClasses); ok {
		host.ReleaseIndexes()
	}
	m.markFinished(j, clustermanager.Cancelled, err)
}

// Logs returns the output of a worker's processes. In-process workers have no separate output.
func (m *localManager) Logs(_ context.Context, _, id string, lines int) ([]string, error) {
	m.mu.Lock()
	j := m.jobs[id]
	m.mu.Unlock()

	if j == nil {
		return nil, fmt.Errorf("job %s not found: it does not exist or finished too long ago", id)
	}
	return j.classes.Printed(j.name, lines), nil
}

// Close waits for all cancelled workers to exit and returns the most recent shutdown errors.
func (m *localManager) Close(ctx context.Context) error {
	m.cancel()
	select {
	case <-wait.Done(&m.wg):
	case <-ctx.Done():
		return fmt.Errorf("timed out waiting for workers to exit: %w", context.Cause(ctx))
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Join(m.errs...)
}

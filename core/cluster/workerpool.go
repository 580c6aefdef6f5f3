package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/cluster/adaptive"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/scaling"
)

const (
	// managerTimeout limits each call to a cluster manager.
	managerTimeout = time.Minute

	// maxRetirement limits how long retiring workers may spend transferring results. The
	// scheduler gives up earlier if the transfer stalls.
	maxRetirement = 6 * time.Hour

	// abandonAfter is how long to wait for a call to return after its context is done.
	abandonAfter = time.Second

	// failureLogLines is the number of job log lines included in a failure message.
	failureLogLines = 20
)

// describeJobs builds the job description for a cluster manager, given the memory limit
// per worker.
type describeJobs func(memoryLimit int64) (clustermanager.Pool, error)

// workerPool executes the actions of a pool's state machine. Events reach the machine
// through apply, which never blocks on the manager or the scheduler.
type workerPool struct {
	currentSpec atomic.Pointer[poolSpec] // replaced by a reload

	manager   clustermanager.Manager
	jobs      clustermanager.Pool // job description passed to the manager
	scheduler schedulerServer
	journal   *poolJournal
	log       *logs.Logger
	changed   func() // notifies the cluster of state changes

	setVersion func(state.SetWorkerVersion) // does not block

	localWorkerCount func(group string) int // target number of workers on this machine
	isClusterUp      func() bool            // whether the cluster's start has succeeded

	ctx    context.Context // cancelled once all workers have exited
	cancel context.CancelFunc
	wg     sync.WaitGroup // the pool's goroutines
	wakeCh chan struct{}  // signals that the machine's wake time changed; capacity 1

	awaitsFamily bool // see shareJobs; guarded by agent.loadCheck

	scaling      sync.Mutex // held during each scaling decision; guards the next two fields
	controller   *adaptive.Controller
	nextDecision time.Time // time of the controller's next decision

	mu       sync.Mutex
	machine  *pool.Pool
	state    pool.State        // latest snapshot of machine
	adapting *scaling.Adaptive // the controller's options, for the journal

	failingHosts atomic.Pointer[[]string]      // from the latest state.PoolLoad
	saved        savedPool                     // what the journal has
	origins      map[string]jobOrigin          // by job; set when it is submitted or adopted
	drains       map[string]context.CancelFunc // by job, for each pool.Drain in flight
	stopRetiring context.CancelFunc
	closed       bool // no further actions are started
}

// poolSpec is what a pool starts its jobs from. It is immutable.
type poolSpec struct {
	poolSettings
	machineSettings pool.Settings
	describeJobs    describeJobs // rebuilds jobs with a different memory limit
	jobDigest       string       // for the journal; "" if the jobs exit with the cluster
	isNew           bool         // its workers were on trial when a reload introduced it
}

func newPoolSpec(s poolSettings, describe describeJobs) *poolSpec {
	settings := s.size()
	settings.TimeLimit = s.TimeLimit
	settings.Supervised = s.isLocal()

	if !s.isLocal() { // the local manager reports every change and stops workers that fail to join
		settings.JoinTimeout = max(joinTimeout, s.owner.options.Plugins.WorkerStartTimeout(s.WorkerClass))
		settings.JoinAdvice = StartTimeoutAdvice(s.WorkerClass)
		settings.ListInterval = listInterval
	}

	spec := &poolSpec{poolSettings: s, machineSettings: settings, describeJobs: describe}
	if !s.onThisMachine() {
		spec.jobDigest = s.digest()
	}
	return spec
}

func (p *workerPool) spec() *poolSpec { return p.currentSpec.Load() }

func (a *agent) newWorkerPool(
	s poolSettings, m clustermanager.Manager, jobs clustermanager.Pool, describe describeJobs,
) *workerPool {
	spec := newPoolSpec(s, describe)
	p := &workerPool{
		origins:          map[string]jobOrigin{},
		drains:           map[string]context.CancelFunc{},
		manager:          m,
		jobs:             jobs,
		scheduler:        a.scheduler,
		journal:          a.journal,
		log:              a.log,
		changed:          a.changed.Notify,
		setVersion:       a.setWorkerVersion,
		localWorkerCount: a.localWorkerCount,
		isClusterUp:      a.isUp.Load,
		wakeCh:           make(chan struct{}, 1),
		machine:          pool.New(spec.machineSettings),
		controller:       adaptive.New(s.limits()),
	}
	p.currentSpec.Store(spec)

	if s.previous != nil && s.previous.id == s.id {
		p.saved = *s.previous
	}
	for _, j := range p.saved.jobs {
		origin := jobOrigin{digest: j.Digest}
		if j.Digest != "" && j.Digest == spec.jobDigest {
			origin.version = s.version.ID
			p.setVersion(state.SetWorkerVersion{Name: pool.WorkerName(s.Name, j.Worker), Version: origin.version, IsRunning: true})
		}
		if j.Submitted || j.Digest != "" {
			p.origins[j.ID] = origin
		}
	}

	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

const (
	// joinTimeout is how long a job may run before its worker must have joined, unless
	// its classes have a longer start timeout.
	joinTimeout = 2 * time.Minute

	// listInterval is how often job states are polled.
	listInterval = 5 * time.Second
)

// start requests the first workers, and starts the goroutines that watch the timer and
// the manager.
func (p *workerPool) start() error {
	workers, adapt := p.spec().initialSize()
	p.setAdapting(adapt)
	p.apply(p.firstEvent(workers))
	p.wg.Go(p.runTicker)
	p.wg.Go(p.checkJobs)

	if w, ok := p.manager.(clustermanager.Watcher); ok {
		p.wg.Go(func() {
			onChange := func() { p.apply(pool.JobsChanged{}) }
			err := within(p.ctx, func() error { return w.Watch(p.ctx, onChange) })
			if err != nil && p.ctx.Err() == nil && !errors.Is(err, errors.ErrUnsupported) {
				err = p.spec().redactor.Error(err)
				p.log.Warn("cluster manager watch failed, falling back to polling",
					"manager", p.spec().Manager, "error", err)
			}
		})
	}

	return p.adapt(adapt)
}

// checkJobs logs a warning if the manager's backend would reject the jobs. They are
// submitted anyway, because the condition may be temporary. At debug level, it also logs
// the rendered job.
func (p *workerPool) checkJobs() {
	ctx, cancel := context.WithTimeoutCause(p.ctx, managerTimeout, fmt.Errorf("no response within %v", managerTimeout))
	defer cancel()

	if m, ok := p.manager.(clustermanager.Checker); ok {
		err := within(ctx, func() error { return m.Check(ctx, p.jobs) })
		if err != nil && p.ctx.Err() == nil && !errors.Is(err, errors.ErrUnsupported) {
			message := "job check failed, workers may never start"
			if _, isWarning := errors.AsType[clustermanager.Warning](err); isWarning {
				message = "job check returned a warning"
			}
			p.log.Warn(message, "pool", p.spec().Name, "error", p.spec().redactor.Error(err))
		}
	}

	if m, ok := p.manager.(clustermanager.Renderer); ok && p.log.IsDebug() {
		err := within(ctx, func() error {
			text, err := m.Render(ctx, p.jobs, newJob("job-1", "NAME"))
			if err != nil {
				return err
			}
			p.log.Debug("rendered worker job", "pool", p.spec().Name, "text", p.spec().redactor.Text(text))
			return nil
		})
		if err != nil && p.ctx.Err() == nil && !errors.Is(err, errors.ErrUnsupported) {
			p.log.Debug("failed to render worker job", "pool", p.spec().Name, "error", p.spec().redactor.Error(err))
		}
	}
}

// runTicker sends the state machine a Tick at the times it requests.
func (p *workerPool) runTicker() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()

	for {
		p.mu.Lock()
		wake := p.machine.Wake()
		p.mu.Unlock()

		if wake.IsZero() {
			wake = time.Now().Add(time.Hour)
		}
		timer.Reset(time.Until(wake))

		select {
		case <-timer.C:
			p.apply(pool.Tick{})
		case <-p.wakeCh:
		case <-p.ctx.Done():
			return
		}
	}
}

// apply feeds an event to the state machine and starts the resulting actions.
func (p *workerPool) apply(e pool.Event) {
	p.mu.Lock()
	wake := p.machine.Wake()
	var messages []pool.Log
	if !p.closed {
		actions := p.machine.Apply(time.Now(), e)
		p.state = p.machine.State()
		spec := p.spec()
		p.recordOrigins(actions, spec)
		p.save()

		for _, a := range actions {
			if m, ok := a.(pool.Log); ok {
				messages = append(messages, m)
			} else {
				p.startAction(a, spec)
			}
		}
	}

	if !p.machine.Wake().Equal(wake) {
		select {
		case p.wakeCh <- struct{}{}:
		default:
		}
	}
	p.mu.Unlock()

	for _, m := range messages {
		if !p.failsStart(m) {
			p.logMessage(m)
		}
	}
	p.changed()
}

// failsStart reports whether m is the error that the cluster's start is about to return, which its caller prints.
func (p *workerPool) failsStart(m pool.Log) bool {
	s, _ := startProgress([]*workerPool{p})
	return s.err != nil && s.err.Error() == m.Message && !p.spec().hasAdoptedJobs() && !p.isClusterUp()
}

func (p *workerPool) logMessage(m pool.Log) {
	var args []any
	if p.spec().Name != "" {
		args = []any{"pool", p.spec().Name}
	}

	switch m.Level {
	case pool.Info:
		p.log.Info(m.Message, args...)
	case pool.Warn:
		p.log.Warn(m.Message, args...)
	case pool.Error:
		p.log.Error(m.Message, args...)
	}
}

// startAction starts an action, whose result is delivered as an event. The caller must hold p.mu.
func (p *workerPool) startAction(a pool.Action, spec *poolSpec) {
	switch a := a.(type) {
	case pool.Submit:
		jobs := make([]clustermanager.Job, len(a.Jobs))
		for i, j := range a.Jobs {
			jobs[i] = newJob(j.ID, j.Worker)
		}

		p.call(managerTimeout, func(ctx context.Context) error {
			if m, ok := p.manager.(*localManager); ok { // a job's description cannot carry classes
				m.use(localTemplate{classes: spec.classes, class: spec.WorkerClass, options: spec.worker})
			}

			described, err := spec.describeJobs(p.memoryLimit(spec))
			if err != nil {
				return err
			}

			if hosts := p.failingHosts.Load(); hosts != nil {
				described.AvoidHosts = slices.Clone(*hosts)
			}
			if a.AvoidHost != "" {
				described.AvoidHosts = append(described.AvoidHosts, a.AvoidHost)
			}

			if !p.spec().onThisMachine() { // otherwise a crash would leak the jobs
				if err := p.journal.sync(ctx); err != nil {
					return err
				}
			}
			return p.manager.Submit(ctx, described, jobs)
		}, func(err error) pool.Event { return pool.Submitted{Err: err} })

	case pool.List:
		var jobs []clustermanager.JobStatus
		p.call(managerTimeout, func(ctx context.Context) (err error) {
			jobs, err = p.manager.List(ctx, p.jobs.ID)
			return err
		}, func(err error) pool.Event {
			if err != nil {
				return pool.Listed{Err: err} // an abandoned call may still write to jobs
			}
			for i := range jobs {
				jobs[i].Reason = p.specOf(jobs[i].ID).redactor.Text(jobs[i].Reason)
			}
			return pool.Listed{Jobs: jobs}
		})

	case pool.Cancel:
		p.call(managerTimeout, func(ctx context.Context) error {
			return p.manager.Cancel(ctx, p.jobs.ID, a.IDs, a.Grace)
		}, func(err error) pool.Event { return pool.Cancelled{Err: err} })

	case pool.ReadLog:
		var lines []string
		p.call(managerTimeout, func(ctx context.Context) (err error) {
			lines, err = p.readJobLog(ctx, a.Job, failureLogLines)
			return err
		}, func(err error) pool.Event {
			if err != nil {
				return pool.LogRead{}
			}
			return pool.LogRead{Lines: lines}
		})

	default:
		p.startSchedulerAction(a)
	}
}

// startSchedulerAction starts an action that involves the scheduler. The caller must hold p.mu.
func (p *workerPool) startSchedulerAction(a pool.Action) {
	switch a := a.(type) {
	case pool.Choose:
		var names []string
		p.call(managerTimeout, func(ctx context.Context) (err error) {
			names, err = p.scheduler.CheapestToClose(ctx, a.Names, a.Count)
			return err
		}, func(err error) pool.Event {
			if err != nil {
				return pool.Chosen{}
			}
			return pool.Chosen{Names: names}
		})

	case pool.Retire:
		ctx, cancel := context.WithCancel(p.ctx)
		p.stopRetiring = cancel

		var kept map[string]string
		p.call(maxRetirement, func(callCtx context.Context) (err error) {
			defer cancel()
			defer context.AfterFunc(callCtx, cancel)()
			kept, err = p.scheduler.RetireWorkers(ctx, a.Names, a.Timeout)
			return err
		}, func(err error) pool.Event {
			if err != nil {
				return pool.Retired{Err: err}
			}
			return pool.Retired{Kept: kept}
		})

	case pool.StopRetiring:
		p.stopRetiring()

	case pool.Drain:
		p.startDrain(a)

	case pool.StopDrain:
		if cancel := p.drains[a.Job]; cancel != nil {
			cancel()
		}

	case pool.Trial:
		p.scheduler.SetTrial(p.spec().Name, a.Members)

	case pool.Observe:
		var observed pool.Observed
		p.call(managerTimeout, func(ctx context.Context) (err error) {
			observed.Evidence, err = p.scheduler.Evidence(ctx, p.spec().Name)
			return err
		}, func(err error) pool.Event {
			if err != nil {
				return pool.Observed{Failed: true}
			}
			return observed
		})

	case pool.Report:
		p.report(a)

	case pool.Gone:
		p.journal.apply(state.WorkersGone{Names: []string{a.Worker}})
	}
}

// call runs a function with a timeout and feeds its result to the state machine. A
// function that ignores its context is abandoned.
func (p *workerPool) call(timeout time.Duration, call func(ctx context.Context) error, result func(error) pool.Event) {
	p.wg.Go(func() {
		ctx, cancel := context.WithTimeoutCause(p.ctx, timeout, fmt.Errorf("no response within %v", timeout))
		defer cancel()

		err := within(ctx, func() error { return call(ctx) })
		err = p.spec().redactor.Error(err)
		p.apply(result(err))
	})
}

// within runs call, which should return once ctx is done, and abandons it if it does not.
func within(ctx context.Context, call func() error) error {
	done := make(chan error, 1)
	go func() { done <- call() }()

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}

	select {
	case err := <-done:
		return err
	case <-time.After(abandonAfter):
		return context.Cause(ctx)
	}
}

// report notifies the scheduler that a worker exited. It skips unexpected exits of local
// workers, which OnExit has already reported in more detail.
func (p *workerPool) report(r pool.Report) {
	e := state.WorkerExit{
		Address:  r.Worker.Address,
		Expected: r.Expected,
		ExitCode: r.Job.ExitCode,
		OOM:      r.Job.Cause == clustermanager.OutOfMemory,
		Reason:   string(r.Job.Cause),
	}
	if r.Expected {
		e.Pid = r.Worker.Pid // override the report from the worker's own supervisor
	} else if p.spec().isLocal() {
		return
	}

	if r.Job.Reason != "" {
		e.LastLog = []string{r.Job.Reason}
	}

	p.scheduler.WorkerExited(e)
	if r.Job.Cause == clustermanager.NodeLost {
		p.scheduler.RemoveWorker(r.Worker.Address)
	}
}

// joined passes the scheduler's connected workers to the state machine.
func (p *workerPool) joined(workers []scheduler.ConnectedWorker) {
	e := pool.Connected{Workers: make([]pool.Member, len(workers))}
	for i, w := range workers {
		e.Workers[i] = pool.Member(w)
	}
	p.apply(e)
}

// snapshot returns the state of the pool.
func (p *workerPool) snapshot() pool.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// jobOf returns a worker's latest job, even a finished one, and the worker's address.
// Both are "" if there was no job.
func (p *workerPool) jobOf(name string) (id, address string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, w := range p.state.Workers {
		if w.Name == name {
			address = w.Address
		}
	}
	return p.machine.JobOf(name), address
}

// close stops tracking the pool's workers, which have exited or run out of time, and
// waits for the pool's goroutines.
func (p *workerPool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()

	p.cancel()
	p.wg.Wait()
}

// readJobLog returns the last lines of a job's output, or nil if the manager does not
// support reading logs.
func (p *workerPool) readJobLog(ctx context.Context, job string, n int) ([]string, error) {
	r, ok := p.manager.(clustermanager.LogReader)
	if !ok {
		return nil, nil
	}

	lines, err := r.Logs(ctx, p.jobs.ID, job, n)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}

	redactor := p.specOf(job).redactor
	return redactor.Lines(slices.Clone(lines)), redactor.Error(err)
}

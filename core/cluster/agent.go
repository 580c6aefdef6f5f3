package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/internal/trial"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/worker"
)

// Cluster states, in lifecycle order.
const (
	created  = "created"
	starting = "starting"
	running  = "running"
	closing  = "closing"
	closed   = "closed"
	failed   = "failed" // closed after failing to start
)

// The agent owns a scheduler, its journal and its pools. start.go applies the first plan, and reload.go the later ones.
// poolgroups.go adds the pools of batches. Only applyPools adds or removes a pool.
type agent struct {
	base      *pluginSet    // the first, which runs the comm plugin and the cluster managers
	options   *LocalOptions // the first plan's, for what only a restart changes
	scheduler schedulerServer
	journal   *poolJournal // set while the scheduler starts
	groups    *poolGroups  // nil unless pools start on demand
	reloader  *reloader    // set once the scheduler has started
	versions  *versionLog  // what it has accepted and rejected
	log       *logs.Logger

	ctx    context.Context // cancelled when the cluster closes
	cancel context.CancelFunc
	wg     sync.WaitGroup // startup, changes and the goroutines that watch and scale the pools

	withdraw      func() error // undoes publish; nil until then
	releaseOutput func()       // undoes process.HangUpWithoutReader; nil if that was never called

	poolsChanged  chan struct{} // requests an immediate load check; capacity 1
	changed       wait.Notifier // signals pool and status changes
	poolsReplaced wait.Notifier // signals that a pool was added or removed
	versionsStale wait.Notifier // signals that watchVersions may have something to store

	changing  sync.Mutex  // held by change
	loadCheck sync.Mutex  // held during scaleByLoad
	isUp      atomic.Bool // set once the start has succeeded; unlike status, pools can read it while mu is held

	mu       sync.Mutex
	status   string
	current  *revision                     // the plan in effect, to which a failed reload returns; set by promote
	sets     []*pluginSet                  // all that may have processes, oldest first
	pools    []*workerPool                 // replaced by applyPools
	done     chan struct{}                 // closed when Close finishes
	onClose  []func(context.Context) error // see OnClose
	closeErr error                         // valid once done is closed
}

// schedulerServer is the cluster's view of its scheduler. Tests substitute a fake.
type schedulerServer interface {
	Start(ctx context.Context) error
	Address() string
	InProcessAddress() string
	DashboardLink() string
	Workers(ctx context.Context) (workers []scheduler.ConnectedWorker, changed <-chan struct{}, err error)
	CheapestToClose(ctx context.Context, names []string, n int) ([]string, error)
	RetireWorkers(ctx context.Context, names []string, timeout time.Duration) (kept map[string]string, err error)
	DrainWorker(ctx context.Context, name string, force bool) error
	SetTrial(pool string, members trial.Members)
	Evidence(ctx context.Context, pool string) (trial.Evidence, error)
	PoolLoads(ctx context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error)
	Assigned(ctx context.Context) map[string][]string
	Logs() []string
	WorkerLogs(ctx context.Context) map[string][]string
	WorkerExited(e state.WorkerExit)
	RecordChange(e state.Changed)
	RemoveWorker(address string)
	SetPools(p scheduler.Pools)
	SkipRetirement()
	Suspend(ctx context.Context, waiting time.Duration) error
	Close(ctx context.Context) error
	Done() <-chan struct{}
}

// newAgent returns an agent that has not applied its first plan yet.
func newAgent(base *pluginSet, s schedulerServer) *agent {
	base.promoted = true
	a := &agent{
		base:         base,
		options:      &base.options,
		scheduler:    s,
		versions:     newVersionLog(),
		log:          base.log,
		status:       created,
		current:      &revision{pluginSet: base},
		sets:         []*pluginSet{base},
		done:         make(chan struct{}),
		poolsChanged: make(chan struct{}, 1),
	}
	a.ctx, a.cancel = context.WithCancel(context.Background())
	return a
}

// newLog returns the cluster's log. Its scheduler and workers have separate logs.
func (o *LocalOptions) newLog() *logs.Logger {
	return logs.New(o.Logger, "gdask.cluster", logs.DefaultLength, nil)
}

func (a *agent) workerExited(e worker.ExitReport) { a.scheduler.WorkerExited(workerExit(e)) }

func (a *agent) currentRevision() *revision {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current
}

func (a *agent) pluginSets() []*pluginSet {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.sets)
}

// keep makes the agent responsible for closing a set.
func (a *agent) keep(set *pluginSet) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sets = append(a.sets, set)
}

// release closes sets, newest first, since the later ones use the plugins of the first.
func (a *agent) release(ctx context.Context, sets ...*pluginSet) (err error) {
	a.mu.Lock()
	a.sets = slices.DeleteFunc(a.sets, func(set *pluginSet) bool { return slices.Contains(sets, set) })
	a.mu.Unlock()

	for _, set := range slices.Backward(sets) {
		err = errors.Join(err, set.close(ctx))
	}
	return err
}

const (
	maxPromptlyWatched  = 100
	watchDelayPerWorker = 100 * time.Microsecond
)

// watchWorkers keeps the pools up to date with the set of connected workers.
func (a *agent) watchWorkers() {
	for {
		replaced := a.poolsReplaced.Next()
		workers, changed, err := a.scheduler.Workers(a.ctx)
		if err != nil {
			return // the scheduler or the cluster shut down
		}

		for _, p := range a.allPools() {
			p.joined(workers)
		}
		a.triggerLoadCheck()
		a.versionsStale.Notify()

		// Each round visits all workers, so a large cluster handles its changes in groups.
		if len(workers) > maxPromptlyWatched && wait.Sleep(a.ctx, time.Duration(len(workers))*watchDelayPerWorker) != nil {
			return
		}

		select {
		case <-changed:
		case <-replaced:
		case <-a.ctx.Done():
			return
		}
	}
}

// change calls fn, one call at a time. Close cancels it and waits for it.
func (a *agent) change(ctx context.Context, fn func(context.Context) error) error {
	a.changing.Lock()
	defer a.changing.Unlock()

	a.mu.Lock()
	status := a.status
	if status == running {
		a.wg.Add(1)
		defer a.wg.Done()
	}
	a.mu.Unlock()
	if status != running {
		return fmt.Errorf("cluster is %s", status)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.ctx, cancel)() //nolint:contextcheck // closing the cluster also aborts the change
	return fn(ctx)
}

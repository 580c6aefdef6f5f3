package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	// closeTimeout is how long the workers and the scheduler may take to end before they
	// are killed.
	closeTimeout = 30 * time.Second
	// workerLogsTimeout is how long Logs waits for the workers' lines.
	workerLogsTimeout = 5 * time.Second
)

// The states of a cluster, in their usual order.
const (
	created  = "created"
	starting = "starting"
	running  = "running"
	closing  = "closing"
	closed   = "closed"
	failed   = "failed" // closed, because it could not start
)

// LocalCluster is a scheduler in this process with workers on this machine. All
// methods may be called at the same time. Close it when done.
type LocalCluster struct {
	options   LocalOptions
	settings  []poolSettings
	scheduler schedulerServer
	classes   workerClasses
	managers  clusterManagers
	log       *logs.Logger

	ctx      context.Context // ends when the cluster closes
	cancel   context.CancelFunc
	wg       sync.WaitGroup // the start and the goroutine that watches the workers
	withdraw func() error   // ends what publish has begun; nil before
	// releaseOutput undoes process.HangUpWithoutReader; nil when that was not called.
	releaseOutput func()

	poolsChanged chan struct{} // has an item when the load of the pools is wanted at once; its capacity is 1
	changed      wait.Notifier // of the pools and the status

	mu       sync.Mutex
	status   string
	pools    []*workerPool // none before the scheduler has started
	ended    chan struct{} // closed at the end of Close
	closeErr error         // valid once ended is closed
}

// schedulerServer is the scheduler of a cluster; tests have their own.
type schedulerServer interface {
	Start(ctx context.Context) error
	Address() string
	InProcessAddress() string
	DashboardLink() string
	Workers(ctx context.Context) (workers []scheduler.ConnectedWorker, changed <-chan struct{}, err error)
	CheapestToClose(ctx context.Context, names []string, n int) ([]string, error)
	RetireWorkers(ctx context.Context, names []string, timeout time.Duration) (kept map[string]string, err error)
	PoolLoads(ctx context.Context, pools []state.WorkerPool) ([]state.PoolLoad, error)
	Assigned(ctx context.Context) map[string][]string
	Logs() []string
	WorkerLogs(ctx context.Context) map[string][]string
	WorkerExited(e state.WorkerExit)
	RecordChange(e state.Changed)
	RemoveWorker(address string)
	SetPools(p scheduler.Pools)
	SkipRetirement()
	Close(ctx context.Context) error
	Done() <-chan struct{}
}

// workerClasses starts the workers of a cluster; tests have their own.
type workerClasses interface {
	StartWorker(ctx context.Context, class string, inProcess bool, o worker.StartOptions) (worker.Handle, error)
	Printed(worker string, n int) []string
	Close(ctx context.Context) error
}

// clusterManagers finds the managers of pools; tests have their own.
type clusterManagers interface {
	Manager(ctx context.Context, name string) (clustermanager.Manager, error)
	Close(ctx context.Context) error
}

// Local starts a cluster and returns when all workers are ready, or with an error when ctx ends
// before. When a part fails, everything is closed again. Worker processes need [Main].
func Local(ctx context.Context, o LocalOptions) (*LocalCluster, error) {
	c, err := prepare(o) //nolint:contextcheck // requests have contexts of their own
	if err != nil {
		return nil, err
	}
	if mainCalled.Load() { // it ends the program's context at a hang-up
		c.releaseOutput = process.HangUpWithoutReader()
	}
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// prepare checks the options and makes the parts of a cluster. Nothing runs yet.
func prepare(o LocalOptions) (*LocalCluster, error) {
	if err := gdask.CheckFunctions(); err != nil {
		return nil, err
	}
	o, pools, err := o.withDefaults(machine.LocalCapacity())
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(pools, func(p poolSettings) bool { return !p.inThisProcess() }) && !mainCalled.Load() {
		return nil, errors.New("cluster: worker processes run this program again, so its main function must begin with cluster.Main; " +
			"call it (in tests: cluster.RunTests from TestMain), or keep the workers in this process with WorkerClass: worker.Threadpool")
	}
	if o.Scheduler.Logger == nil {
		o.Scheduler.Logger = o.Logger.Named("scheduler")
	}
	settings := o.Plugins
	if settings.Logger == nil {
		settings.Logger = o.Logger.Named("plugins")
	}
	if settings, err = completeSettings(settings); err != nil {
		return nil, err
	}
	if o.Scheduler.Transports == nil {
		o.Scheduler.Transports = settings.Transports
	}
	s, err := NewScheduler(o.Scheduler)
	if err != nil {
		return nil, field.Within("Scheduler", err)
	}
	onExit := settings.OnExit
	settings.OnExit = func(e worker.ExitReport) {
		s.WorkerExited(workerExit(e))
		if onExit != nil {
			onExit(e)
		}
	}
	classes, err := plugins.NewWorkerClasses(settings)
	if err != nil {
		return nil, err
	}
	managers, err := NewClusterManagers(settings)
	if err != nil {
		return nil, err
	}
	c := newCluster(o, pools, s, classes)
	c.managers = managers
	return c, nil
}

// newCluster makes a cluster of its parts; nothing runs yet.
func newCluster(
	o LocalOptions, pools []poolSettings, s schedulerServer, classes workerClasses,
) *LocalCluster {
	c := &LocalCluster{
		options: o, settings: pools, scheduler: s, classes: classes,
		status: created, ended: make(chan struct{}), poolsChanged: make(chan struct{}, 1),
		log: logs.New(o.Logger, "gdask.cluster", logs.DefaultLength, nil),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// StartCluster makes LocalOptions an argument of gdask.NewClient, which closes the
// cluster with the client.
func (o LocalOptions) StartCluster(ctx context.Context) (gdask.ClosableCluster, error) {
	c, err := Local(ctx, o)
	if err != nil {
		return nil, err // not a nil *LocalCluster in an interface
	}
	return c, nil
}

// watchWorkers tells the pools which workers are connected.
func (c *LocalCluster) watchWorkers() {
	for {
		workers, changed, err := c.scheduler.Workers(c.ctx)
		if err != nil {
			return // the scheduler or the cluster has ended
		}
		for _, p := range c.allPools() {
			p.joined(workers)
		}
		c.lookAtLoad()
		select {
		case <-changed:
		case <-c.ctx.Done():
			return
		}
	}
}

// beginClosing begins the end of the cluster; false when it has begun already.
func (c *LocalCluster) beginClosing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.status == closing || c.status == closed || c.status == failed {
		return false
	}
	c.status = closing
	return true
}

// Close stops the workers, then the scheduler. What has not ended after 30 s is
// killed. A second call waits for the first.
func (c *LocalCluster) Close() error {
	if c.beginClosing() {
		return c.shutDown(context.Background(), closed)
	}
	<-c.ended
	return c.closeErr
}

// shutDown ends all parts within closeTimeout. last is the status that the cluster has then.
func (c *LocalCluster) shutDown(ctx context.Context, last string) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	c.cancel()
	c.wg.Wait()
	var withdrawErr error
	if c.withdraw != nil {
		withdrawErr = c.withdraw()
	}
	c.scheduler.SkipRetirement()
	err := errors.Join(withdrawErr, c.endWorkers(ctx), c.scheduler.Close(ctx), c.classes.Close(ctx))
	if c.managers != nil {
		err = errors.Join(err, within(ctx, func() error { return c.managers.Close(ctx) }))
	}
	if err != nil {
		err = fmt.Errorf("cluster %s: close: %w", c.options.Name, err)
	}
	c.mu.Lock()
	c.status, c.closeErr = last, err
	c.mu.Unlock()
	c.changed.Notify()
	if c.releaseOutput != nil {
		c.releaseOutput()
	}
	close(c.ended)
	return err
}

// Done is closed when the scheduler has ended: after Close, at the request of a client
// or because nobody used it. The cluster must be closed all the same.
func (c *LocalCluster) Done() <-chan struct{} { return c.scheduler.Done() }

// Name is the cluster's name.
func (c *LocalCluster) Name() string { return c.options.Name }

// Status is created, starting, running, closing, closed or failed.
func (c *LocalCluster) Status() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// SchedulerAddress is where clients connect; "" when the cluster is closed.
func (c *LocalCluster) SchedulerAddress() string {
	if s := c.Status(); s != running && s != starting {
		return ""
	}
	return c.scheduler.Address()
}

// InProcessAddress is where clients in this process reach the scheduler without a socket.
func (c *LocalCluster) InProcessAddress() string { return c.scheduler.InProcessAddress() }

// Security has the certificates and the token for clients.
func (c *LocalCluster) Security() security.Options { return c.options.Security.ForClients() }

// Transports returns the protocols by which clients of this program connect.
func (c *LocalCluster) Transports() *comm.Set { return c.options.Scheduler.Transports }

// DashboardLink is the address of the dashboard; "" when there is none.
func (c *LocalCluster) DashboardLink() string { return c.scheduler.DashboardLink() }

// String is for example
//
//	LocalCluster(5f1a0c3e, 'tcp://127.0.0.1:41229', workers=4, threads=4, memory=7.76 GiB)
//
// and has no memory when that is not limited.
func (c *LocalCluster) String() string {
	address := "<Not Connected>"
	if s := c.Status(); s != created && s != failed {
		address = c.scheduler.Address()
	}
	return describe("LocalCluster", c.options.Name, address, c.Pools(), machine.LocalCapacity().Memory)
}

// Logs returns the last lines of each log, newest first. Its keys are "Cluster", "Scheduler"
// and the address of each worker that answers.
func (c *LocalCluster) Logs() map[string][]string {
	all := map[string][]string{"Cluster": c.log.Lines(), "Scheduler": c.scheduler.Logs()}
	ctx, cancel := context.WithTimeout(c.ctx, workerLogsTimeout)
	defer cancel()
	maps.Copy(all, c.scheduler.WorkerLogs(ctx))
	return all
}

var (
	_ schedulerServer = (*scheduler.Scheduler)(nil)
	_ workerClasses   = (*plugins.WorkerClasses)(nil)
	_ clusterManagers = (*plugins.ClusterManagers)(nil)
)

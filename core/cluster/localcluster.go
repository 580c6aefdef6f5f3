package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/catalog"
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
	// closeTimeout is how long the workers and the scheduler have to shut down before
	// they are killed.
	closeTimeout = 30 * time.Second

	// workerLogsTimeout is how long Logs waits for worker logs.
	workerLogsTimeout = 5 * time.Second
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

// LocalCluster is a cluster whose scheduler runs in this process and whose workers run on
// this machine. It is safe for concurrent use. Call Close when done.
type LocalCluster struct {
	options   LocalOptions
	settings  []poolSettings
	scheduler schedulerServer
	classes   workerClasses
	managers  clusterManagers
	admission *plugins.AdmissionPlugins // nil for a group, which shares its parent's scheduler
	journal   *poolJournal              // set while the scheduler starts
	groups    *poolGroups               // nil unless pools start on demand
	isGroup   bool                      // see poolGroups
	log       *logs.Logger

	reloader     *reloader  // set once the scheduler has started; nil for a group or a revision
	isStandalone bool       // it only serves the reloads of a scheduler without pools
	changing     sync.Mutex // held by change

	python        workersPython
	delaysWorkers func(context.Context) bool // see ProgramCluster; nil for other clusters

	// newClasses creates the worker classes of a pool that overrides its class's settings.
	newClasses func(p *PoolOptions) (workerClasses, error)

	ctx              context.Context // cancelled when the cluster closes
	cancel           context.CancelFunc
	wg               sync.WaitGroup // startup and the goroutine that watches workers
	withdraw         func() error   // undoes publish; nil until then
	releaseStartLock func()         // see acquireStartLock

	// releaseOutput undoes process.HangUpWithoutReader. It is nil if that was never called.
	releaseOutput func()

	poolsChanged  chan struct{}  // requests an immediate load check; capacity 1
	changed       *wait.Notifier // signals pool and status changes
	poolsReplaced wait.Notifier  // signals that a group was added or removed

	loadCheck sync.Mutex // held during scaleByLoad

	mu       sync.Mutex
	status   string
	pools    []*workerPool                 // empty until the scheduler has started
	done     chan struct{}                 // closed when Close finishes
	onClose  []func(context.Context) error // see OnClose
	closeErr error                         // valid once ended is closed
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

// workerClasses starts a cluster's workers. Tests substitute a fake.
type workerClasses interface {
	StartWorker(ctx context.Context, class string, inProcess bool, o worker.StartOptions) (worker.Handle, error)
	Resolve(class string) (catalog.Entry, error)
	DescribeClass(ctx context.Context, class string) (worker.Description, error)
	Printed(worker string, n int) []string
	Close(ctx context.Context) error
}

// clusterManagers looks up cluster managers by name. Tests substitute a fake.
type clusterManagers interface {
	Manager(ctx context.Context, name string) (clustermanager.Manager, error)
	Close(ctx context.Context) error
}

// Local starts a cluster and waits until all workers are ready. It returns an error if
// ctx is done first. If any component fails to start, the others are shut down. Programs
// that use worker processes must call [Main].
//
// If Scheduler.StateDirectory is set, the cluster keeps a journal there. After a crash or
// [LocalCluster.Suspend], Local continues from it, with the same name, port, tasks and
// pool sizes, and adopts the jobs that are still queued or running.
func Local(ctx context.Context, o LocalOptions) (*LocalCluster, error) {
	if err := o.useConfiguration(); err != nil {
		return nil, err
	}
	return LocalWithGroups(ctx, o, nil)
}

// LocalWithGroups is like [Local], but does not consult gdask's configuration. Unless groups is
// nil, they replace the pools in o.
func LocalWithGroups(ctx context.Context, o LocalOptions, groups *Groups) (*LocalCluster, error) {
	if groups == nil {
		return startLocal(ctx, o, func(*LocalCluster) {})
	}

	o.Send = "" // each group reports it
	return startLocal(ctx, o, func(c *LocalCluster) {
		c.settings = nil
		c.groups = newPoolGroups(c, groups)
	})
}

// startLocal starts a cluster, after customize has changed it.
func startLocal(ctx context.Context, o LocalOptions, customize func(*LocalCluster)) (*LocalCluster, error) {
	releaseStartLock := o.acquireStartLock(ctx)
	defer releaseStartLock()

	c, err := prepare(o, true) //nolint:contextcheck // requests carry their own contexts
	if err != nil {
		return nil, err
	}
	customize(c)

	startsHere := func(p poolSettings) bool { return p.isLocal() && (p.Workers > 0 || p.Adapt != nil) }
	isLocalByDefault := o.Manager == "" && len(c.settings) == 1 && startsHere(c.settings[0])
	if warning := slurm.UnusedNodesWarning(os.Getenv); warning != "" && isLocalByDefault {
		o.logger().Warn(warning)
	}

	c.releaseStartLock = releaseStartLock
	if mainCalled.Load() { // Main cancels the program's context on hangup
		c.releaseOutput = process.HangUpWithoutReader()
	}

	if err := c.start(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// prepare validates the options and creates the cluster's components without starting
// them. Unless the cluster is going to start, it writes no files.
func prepare(o LocalOptions, toStart bool) (*LocalCluster, error) {
	if err := gdask.CheckFunctions(); err != nil {
		return nil, err
	}

	givenName := o.Name
	o, pools, err := o.withDefaults(machine.LocalCapacity())
	if err != nil {
		return nil, err
	}

	if err := checkMain(pools); err != nil {
		return nil, err
	}

	if toStart {
		if err := o.chooseStateDirectory(givenName); err != nil {
			return nil, err
		}
		if err := o.restoreIdentity(givenName); err != nil {
			return nil, err
		}
	}

	if o.Scheduler.Logger == nil {
		o.Scheduler.Logger = o.Logger.Named("scheduler")
	}

	settings, err := o.pluginSettings()
	if err != nil {
		return nil, err
	}

	if o.Scheduler.Transports == nil {
		o.Scheduler.Transports = settings.Transports
	}
	o.Scheduler.DisableJournal = !o.hasJournal()

	admission, err := plugins.NewAdmissionPlugins(settings, o.Admission...)
	if err != nil {
		return nil, err
	}
	o.Scheduler.Admission = slices.Concat(o.Scheduler.Admission, admission.Stages())

	server, err := NewScheduler(o.Scheduler)
	if err != nil {
		return nil, field.Within("Scheduler", err)
	}

	c, err := assemble(o, pools, settings, server)
	if err != nil {
		return nil, err
	}
	c.admission = admission
	return c, nil
}

func checkMain(pools []poolSettings) error {
	needsProcesses := slices.ContainsFunc(pools, func(p poolSettings) bool { return !p.isInProcess() })
	if needsProcesses && !mainCalled.Load() {
		return errors.New("cluster: worker processes re-execute this program, so main must call cluster.Main first; " +
			"add the call (in tests, call cluster.RunTests from TestMain), " +
			"or run workers in-process with WorkerClass: worker.Threadpool")
	}
	return nil
}

func (o *LocalOptions) pluginSettings() (plugins.Settings, error) {
	settings := o.Plugins
	if settings.Logger == nil {
		settings.Logger = o.Logger.Named("plugins")
	}
	return completeSettings(settings)
}

// assemble creates the worker classes and managers for the pools of a scheduler.
func assemble(
	o LocalOptions, pools []poolSettings, settings plugins.Settings, server schedulerServer,
) (*LocalCluster, error) {
	onExit := settings.OnExit
	settings.OnExit = func(e worker.ExitReport) {
		server.WorkerExited(workerExit(e))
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

	c := newCluster(o, pools, server, classes)
	c.managers = managers
	c.newClasses = func(p *PoolOptions) (workerClasses, error) {
		overridden := p.withOverrides(settings)
		overridden.Scripts = o.Plugins.Scripts // the defaults depend on the configuration
		classes, err := NewHost(overridden)
		if err != nil {
			return nil, err // avoid a typed nil in the interface
		}

		c.python.applyTo(classes)
		return classes, nil
	}

	return c, nil
}

// newCluster assembles a cluster from its components without starting it.
func newCluster(o LocalOptions, pools []poolSettings, s schedulerServer, classes workerClasses) *LocalCluster {
	c := &LocalCluster{
		options:          o,
		settings:         pools,
		scheduler:        s,
		classes:          classes,
		releaseStartLock: func() {},
		status:           created,
		changed:          new(wait.Notifier),
		done:             make(chan struct{}),
		poolsChanged:     make(chan struct{}, 1),
		log:              logs.New(o.Logger, "gdask.cluster", logs.DefaultLength, nil),
	}
	for i := range pools {
		pools[i].owner = c
	}

	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// StartCluster allows LocalOptions to be passed to gdask.NewClient. The cluster is closed
// when the client is closed.
func (o LocalOptions) StartCluster(ctx context.Context) (gdask.ClosableCluster, error) {
	c, err := Local(ctx, o)
	if err != nil {
		return nil, err // avoid a typed nil in the interface
	}
	return c, nil
}

const (
	maxPromptlyWatched  = 100
	watchDelayPerWorker = 100 * time.Microsecond
)

// watchWorkers keeps the pools up to date with the set of connected workers.
func (c *LocalCluster) watchWorkers() {
	for {
		replaced := c.poolsReplaced.Next()
		workers, changed, err := c.scheduler.Workers(c.ctx)
		if err != nil {
			return // the scheduler or the cluster shut down
		}

		for _, p := range c.allPools() {
			p.joined(workers)
		}
		c.triggerLoadCheck()

		// Each round visits all workers, so a large cluster handles its changes in groups.
		if len(workers) > maxPromptlyWatched && wait.Sleep(c.ctx, time.Duration(len(workers))*watchDelayPerWorker) != nil {
			return
		}

		select {
		case <-changed:
		case <-replaced:
		case <-c.ctx.Done():
			return
		}
	}
}

// change calls fn, one call at a time. Close cancels it and waits for it.
func (c *LocalCluster) change(ctx context.Context, fn func(context.Context) error) error {
	c.changing.Lock()
	defer c.changing.Unlock()

	c.mu.Lock()
	status := c.status
	if status == running {
		c.wg.Add(1)
		defer c.wg.Done()
	}
	c.mu.Unlock()
	if status != running {
		return fmt.Errorf("cluster is %s", status)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)() //nolint:contextcheck // closing the cluster also aborts the change
	return fn(ctx)
}

// beginClosing marks the cluster as closing. It returns false if shutdown has already started.
func (c *LocalCluster) beginClosing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.status == closing || c.status == closed || c.status == failed {
		return false
	}
	c.status = closing
	return true
}

// Close stops the workers and then the scheduler. Anything still running after 30 seconds
// is killed. Close deletes the journal, if there is one. Later calls wait for the first to
// finish.
func (c *LocalCluster) Close() error { return c.stop(false) }

// Suspend stops the cluster for a restart. Clients and the jobs of batch systems wait for
// the next cluster with the same state directory, which continues as it does after a
// crash. Workers on this machine exit. Suspend returns an error if the journal could not
// be written.
//
// Without a journal, Suspend is the same as Close. Only the first call to either method
// takes effect.
func (c *LocalCluster) Suspend() error { return c.stop(c.options.hasJournal()) }

func (c *LocalCluster) stop(suspend bool) error {
	if c.beginClosing() {
		return c.shutDown(context.Background(), closed, suspend)
	}
	<-c.done
	return c.closeErr
}

// shutDown stops all components within closeTimeout and then sets the cluster's status.
func (c *LocalCluster) shutDown(ctx context.Context, finalStatus string, suspend bool) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	c.cancel()
	c.wg.Wait()

	var withdrawErr error
	if c.withdraw != nil {
		withdrawErr = c.withdraw()
	}

	if c.journal != nil {
		c.journal.stopped.Store(true)
	}

	stopComponents := c.endSession
	if suspend {
		stopComponents = c.suspendSession
	}

	stopErr := stopComponents(ctx)
	pluginsErr := c.closePlugins(ctx)
	err := errors.Join(withdrawErr, stopErr, pluginsErr)

	c.mu.Lock()
	onClose := c.onClose
	c.mu.Unlock()
	for _, release := range onClose {
		err = errors.Join(err, release(ctx))
	}

	if err != nil {
		err = fmt.Errorf("cluster %s: close: %w", c.options.Name, err)
	}

	c.mu.Lock()
	c.status = finalStatus
	c.closeErr = err
	c.mu.Unlock()

	c.changed.Notify()
	if c.releaseOutput != nil {
		c.releaseOutput()
	}

	close(c.done)
	return err
}

// OnClose registers a function that releases something in the cluster's options, such as a log
// file. A later call of Close or Suspend runs it once the scheduler and workers have stopped.
func (c *LocalCluster) OnClose(release func(context.Context) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onClose = append(c.onClose, release)
}

// Done returns a channel that is closed when the scheduler stops, whether because of
// Close, a client's request or an idle timeout. The caller must still call Close.
func (c *LocalCluster) Done() <-chan struct{} { return c.scheduler.Done() }

// Name returns the cluster's name.
func (c *LocalCluster) Name() string { return c.options.Name }

// Status returns "created", "starting", "running", "closing", "closed" or "failed".
func (c *LocalCluster) Status() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// SchedulerAddress returns the address that clients connect to, or "" if the cluster is closed.
func (c *LocalCluster) SchedulerAddress() string {
	if s := c.Status(); s != running && s != starting {
		return ""
	}
	return c.scheduler.Address()
}

// InProcessAddress returns an address at which clients in this process can reach the
// scheduler without a socket.
func (c *LocalCluster) InProcessAddress() string { return c.scheduler.InProcessAddress() }

// Security returns the certificates and token that clients need to connect.
func (c *LocalCluster) Security() security.Options { return c.options.Security.ForClients() }

// Transports returns the comm protocols available to clients in this program.
func (c *LocalCluster) Transports() *comm.Set { return c.options.Scheduler.Transports }

// DashboardLink returns the dashboard URL, or "" if there is no dashboard.
func (c *LocalCluster) DashboardLink() string { return c.scheduler.DashboardLink() }

// String returns a summary such as
//
//	LocalCluster(5f1a0c3e, 'tcp://127.0.0.1:41229', workers=4, threads=4, memory=7.76 GiB)
//
// Memory is omitted if it is unlimited.
func (c *LocalCluster) String() string {
	address := "<Not Connected>"
	if s := c.Status(); s != created && s != failed {
		address = c.scheduler.Address()
	}
	return describe("LocalCluster", c.options.Name, address, c.Pools(), machine.LocalCapacity().Memory)
}

// Logs returns the most recent lines of each log, newest first. The keys are "Cluster",
// "Scheduler" and the address of each worker that responds.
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

package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/garbage"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/warnings"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/localdir"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/calls"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/taskprofile"
	"github.com/gdask/gdask/sdk/worker/state"
)

// Worker is a running worker. Its methods may be called from any goroutine. Start sets the plain fields before it
// serves requests or registers, and they do not change afterward. The components have their own locks.
type Worker struct {
	settings  Settings       // with the defaults filled in
	id        string         // random; tells this worker from an earlier one at the same address
	name      string         // its address, unless a name is configured
	address   string         // contact address
	directory *lockeddir.Dir // holds spilled values and the Python process's files; removed at exit
	logs      *logs.Logger   // also keeps recent lines for get_logs

	inbox       *inbox[taskState]     // serializes all access to the state machine
	stats       sharedStats           // stored by afterBatch
	executor    *exec.Executor        // runs tasks in NThreads slots
	profile     *taskprofile.Recorder // stack samples of the tasks in this process
	spiller     *spill.Spiller        // writes values to disk on its own goroutine
	programs    *parent.Programs      // starts and stops program hosts, including the Python process
	calls       *calls.Sender         // sends tasks to program hosts
	python      pythonProcess         // usable even if the worker has no Python runtime
	programsCPU cpuRate               // CPU usage of the program hosts between two heartbeats

	// programErrorLogged is set once the failure to identify this process's program has been logged.
	programErrorLogged atomic.Bool

	programPeers *delivery.Peers // exchanges programs and environments with other hosts

	output      *hostedOutput  // forwards what program hosts print
	actors      *actors.Actors // the actors that live in this process
	actorCaller *actor.Caller  // calls actors on behalf of tasks and plugins
	pool        *wire.Pool     // request connections to the scheduler, peers and the nanny

	session   session        // the connection to the scheduler
	status    status         // running, paused and so on
	listener  *comm.Listener // accepts the connections of peers and clients
	server    *wire.Server   // passes their requests to serveRequest
	transfers transfers      // counters for heartbeats and metrics
	memory    memoryMonitor  // the latest measurements
	idleSleep idleSleep      // lets the monitoring goroutines sleep while there is no work
	plugins   plugins        // Go plugins and user-defined metrics
	hostIO    hostIO         // the host's network and disk throughput, for heartbeats
	dashboard *dashboard     // nil unless a dashboard address is configured

	ctx     context.Context         // cancelled when the worker leaves the cluster
	cancel  context.CancelCauseFunc // called by close, or by undoStart
	wg      sync.WaitGroup          // the goroutines that shutdown waits for
	leaving atomic.Bool             // set by startLeaving, before ctx is cancelled
	done    chan struct{}           // closed as the last step of close
	err     error                   // exit error; valid once done is closed
}

var _ hook.Worker = (*Worker)(nil) // the interface exposed to plugins and tasks

// Start starts a worker and waits for it to register with the scheduler. It fails if ctx
// is done first. Once Start has returned, ctx has no effect on the worker.
func Start(ctx context.Context, s Settings) (*Worker, error) {
	s, err := s.withDefaults()
	if err != nil {
		return nil, err
	}

	openCtx, cancelOpen := withDeathTimeout(ctx, s.DeathTimeout)
	defer cancelOpen()

	w := newWorker(s)
	if err := w.open(openCtx); err != nil {
		w.undoStart(err) //nolint:contextcheck // cleanup uses its own timeouts
		return nil, err
	}

	// The death timeout does not apply here, because the setup of a Python class may take much longer.
	if err := w.python.startIfRequired(ctx); err != nil {
		w.undoStart(err) //nolint:contextcheck // cleanup uses its own timeouts
		return nil, err
	}

	ctx, cancel := withDeathTimeout(ctx, s.DeathTimeout)
	defer cancel()

	w.settings.Preload.Setup(ctx, "worker", w, w.settings.Registry)
	w.plugins.userMetrics.start(w.ctx) //nolint:contextcheck // these functions may run for the worker's lifetime

	if err := w.join(ctx); err != nil {
		w.undoStart(err) //nolint:contextcheck // cleanup uses its own timeouts
		return nil, err
	}

	stopWarnings := warnings.Forward(func(line string) error { return w.LogEvent("warn", line) })
	context.AfterFunc(w.ctx, stopWarnings) //nolint:contextcheck // lasts as long as the worker, not its start

	w.settings.Process.add(w)
	w.wg.Go(w.sendHeartbeats)
	w.wg.Go(w.watchMemory)
	w.wg.Go(w.watchPrograms)
	w.wg.Go(w.profileTasks)
	w.wg.Go(w.notifyTransitions)

	// The worker has registered with the status init, so it gets no tasks until its plugins are set up.
	w.installPlugins()
	w.changeDuty(func(d *duty) { d.started = true })
	w.python.stopWorkerIfExited() //nolint:contextcheck // a plugin may have crashed it; shutdown uses its own timeouts
	return w, nil
}

// withDeathTimeout limits a step of the start that waits for the scheduler. Zero means no limit.
func withDeathTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 {
		return ctx, func() {}
	}

	cause := fmt.Errorf("failed to join within the death timeout of %v", timeout)
	return context.WithTimeoutCause(ctx, timeout, cause)
}

// newWorker allocates a worker without opening any resources.
func newWorker(s Settings) *Worker {
	w := &Worker{
		settings: s,
		id:       newID("Worker"),
		done:     make(chan struct{}),
		session:  newSession(),
		memory:   newMemoryMonitor(),
	}
	if s.OpenProgram == nil {
		w.settings.OpenProgram = w.openProgram
	}

	w.ctx, w.cancel = context.WithCancelCause(context.Background())
	w.logs = logs.New(s.Logger, cmp.Or(s.Logger.Name(), "gdask.worker"), s.Tuning.LogLength, w.forwardLine)
	w.plugins = newPlugins(w)
	w.python.w = w

	// A nanny passes the binding among the environment variables, but tasks must not inherit it.
	w.python.bound = s.Environment[BindingEnv]
	if w.python.bound != "" {
		w.settings.Environment = maps.Clone(s.Environment)
		delete(w.settings.Environment, BindingEnv)
	}

	w.pool = wire.NewPool(w.dial, s.Wire, 0)
	w.server = &wire.Server{Settings: s.Wire, Logger: w.logs, Handle: w.serveRequest}
	w.programPeers = w.newProgramPeers()
	w.actorCaller = &actor.Caller{Pool: w.pool, Scheduler: s.Scheduler}
	return w
}

// newID returns a globally unique ID.
func newID(kind string) string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return kind + "-" + hex.EncodeToString(b[:])
}

// dial connects to a peer, the scheduler or the nanny. It applies a separate timeout
// because a transfer's timeout scales with its size.
func (w *Worker) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, w.settings.Tuning.ConnectTimeout)
	defer cancel()

	if address == w.settings.Scheduler { // its successor may have another address
		address = w.Scheduler()
	}
	return w.settings.Transports.Dial(ctx, address)
}

// slowDirectoryWarning limits the warning to once per process, since its workers share a disk.
var slowDirectoryWarning sync.Once

// open sets up everything the worker needs before it registers with the scheduler.
func (w *Worker) open(ctx context.Context) (err error) {
	if w.settings.Tuning.NoSharedMemory {
		sharedmemory.Disable()
	}

	start := time.Now()
	w.directory, err = localdir.Open(w.settings.LocalDirectory)
	if err != nil {
		return err
	}
	if took := time.Since(start); took > slowDirectory {
		slowDirectoryWarning.Do(func() {
			w.logs.Warn("creating the local directory was slow, so spilling will be too; use a local disk",
				"path", w.directory.Path(), "took", took)
		})
	}

	if err := w.listen(ctx); err != nil {
		return err
	}

	w.pool.UseRelay(wire.Relay{Scheduler: w.settings.Scheduler, From: w.address, Logger: w.logs})
	w.openTasks(w.directory.Path())

	w.dashboard, err = w.serveDashboard(ctx)
	if err != nil {
		return err
	}

	if w.settings.OwnProcess {
		garbage.AllowMinimum()
	}
	if w.settings.OwnProcess && w.settings.MemoryLimit > 0 {
		limitHeap(w.heapLimit())
		sharedmemory.UseDisk(w.spiller.Disk(w.valueMemoryBudget()))
		context.AfterFunc(w.ctx, func() { sharedmemory.UseDisk(nil) }) //nolint:contextcheck // ctx covers only startup
	}

	w.wg.Go(func() { w.spiller.Run(w.ctx) })

	// Serve last, because peers may already know the address from a previous worker.
	w.wg.Go(func() { w.server.Serve(w.ctx, w.listener) })
	return nil
}

// openTasks creates the components that run tasks and store their results in memory or
// under directory.
func (w *Worker) openTasks(directory string) {
	s := &w.settings
	limits := w.memoryLimits()
	w.spiller = spill.New(spill.Settings{
		Dir:         filepath.Join(directory, storageDirectory),
		MaxBytes:    s.Memory.MaxSpill,
		Compression: spill.Compression(strings.ToLower(s.Memory.Compression)),
		MaxInMemory: limits.Target,
		Post:        w.post,
		Logger:      w.logs,
	})

	s.ProgramCommand = withMallocSettings(s.NThreads, s.ProgramCommand)
	w.programs = w.newPrograms()

	host, job := w.location()
	w.executor = exec.New(exec.Settings{
		Host:           host,
		Job:            job,
		Slots:          s.NThreads,
		Registry:       s.Registry,
		Runtimes:       s.Runtimes,
		Execute:        s.Execute,
		Post:           w.postFromExecutor,
		Spiller:        w.spiller,
		Worker:         w,
		SendLongOutput: w.sendLongOutput,
		SendsResults:   w.sendsResults,
		Environment:    w.python.environmentID,
		PythonCode:     w.identifyPythonCode,
		PythonSteps:    w.listPythonSteps,

		BaseEnvironment: cmp.Or(os.Getenv(interpreter.BaseEnv), s.Environment[interpreter.BaseEnv]),
		NewActor:        func(key wire.Key, object any) (any, error) { return w.actors.Create(key, object) },
	})

	w.calls = calls.New(w.executor, calls.Settings{
		Program:        w.ownProgram,
		Borrow:         w.borrowProgramHost,
		OneCallPerSlot: s.OneCallPerThread,
		StartsFirst:    s.StartProgramsFirst,
		ExecuteLatency: s.ExecuteLatency,
	})

	tasks := newTaskState(state.Config{
		Address:          w.address,
		Host:             s.Transports.Host,
		NThreads:         s.NThreads,
		Resources:        s.Resources,
		ReservableMemory: w.reservableMemory(),
		TransferLimit:    int64(s.Memory.Transfer * float64(s.MemoryLimit)),
		Memory:           limits,
		Seed:             uint64(time.Now().UnixNano()),
		MaxPeers:         s.Tuning.Outgoing,
		BatchBytes:       s.Tuning.MessageBytes,
		LogLength:        s.Tuning.StoryLength,
	})

	w.profile = taskprofile.NewRecorder(s.NThreads, w.executor.RunningTasks)
	w.actors = actors.New(w.ctx, actors.Settings{Address: w.address, Executor: w.executor, Logger: w.logs})

	w.inbox = newInbox(tasks, inboxHandler[taskState]{
		BeforeBatch: w.beforeBatch,
		Handle:      w.handle,
		AfterBatch:  w.afterBatch,
	})
}

// post sends an event to the state machine without waiting.
func (w *Worker) post(event state.Event) { w.inbox.Post(event) }

// listen starts listening for peers and clients.
func (w *Worker) listen(ctx context.Context) error {
	address, err := w.listenAddress()
	if err != nil {
		return err
	}

	w.listener, err = w.settings.Transports.Listen(ctx, address)
	if err != nil {
		return err
	}

	w.address = w.listener.ContactAddress()

	// A configured contact address without a scheme takes the listener's.
	if contact := w.settings.ContactAddress; contact != "" {
		scheme, _ := comm.Split(w.address, "")
		w.address = comm.Join(comm.Split(contact, scheme))
	}

	w.name = w.settings.Name
	if w.name == "" {
		w.name = w.address
	}
	return nil
}

// listenAddress returns the configured listen address, or one that suits the scheduler's address.
func (w *Worker) listenAddress() (string, error) {
	if w.settings.ListenAddress != "" {
		return w.settings.ListenAddress, nil
	}

	address, err := w.settings.Transports.ListenAddressFor(w.settings.Scheduler)
	if err != nil {
		return "", fmt.Errorf("invalid scheduler address: %w", err)
	}
	return address, nil
}

// boundAddress returns the worker's listen address. Go reports the wildcard address as
// [::] even when 0.0.0.0 was requested, so that case is translated back.
func (w *Worker) boundAddress() string {
	if strings.Contains(w.settings.ListenAddress, "0.0.0.0:") {
		return strings.Replace(w.listener.ListenAddress(), "[::]", "0.0.0.0", 1)
	}
	return w.listener.ListenAddress()
}

// Name returns the worker's name.
func (w *Worker) Name() string { return w.name }

// Address returns the worker's contact address.
func (w *Worker) Address() string { return w.address }

// NThreads returns the number of tasks that can run concurrently.
func (w *Worker) NThreads() int { return w.settings.NThreads }

// Keys returns the keys of the worker's stored results.
func (w *Worker) Keys() (keys []wire.Key) {
	for _, k := range w.storedKeys() {
		keys = append(keys, k.Key)
	}
	return keys
}

// Scheduler returns the scheduler's contact address.
func (w *Worker) Scheduler() string {
	if address := w.session.address.Load(); address != nil {
		return *address
	}
	return w.settings.Scheduler
}

// Transports returns the comm protocols that the worker can dial.
func (w *Worker) Transports() *comm.Set { return w.settings.Transports }

// Go runs f in a goroutine that the worker waits for during shutdown. If the worker is
// already shutting down, Go returns false without running f.
func (w *Worker) Go(f func()) bool { return w.executor.Go(f) }

// Actors returns the Caller used to invoke actor methods from this worker.
func (w *Worker) Actors() *actor.Caller { return w.actorCaller }

// LocalDirectory returns the worker's private directory, which is removed when the worker exits.
func (w *Worker) LocalDirectory() string { return w.directory.Path() }

// Logger returns the worker's logger. Clients can read its output.
func (w *Worker) Logger() hclog.Logger { return w.logs }

// Done returns a channel that is closed when the worker has exited.
func (w *Worker) Done() <-chan struct{} { return w.done }

// Err returns the error that caused the worker to exit. It returns nil if the worker is
// still running or was asked to stop.
func (w *Worker) Err() error {
	select {
	case <-w.done:
		return w.err
	default:
		return nil
	}
}

// location returns the host name and the batch system's job ID, for display. Retries also tell nodes apart by it.
func (w *Worker) location() (host, job string) {
	host, _ = os.Hostname()
	getenv := func(name string) string { return cmp.Or(os.Getenv(name), w.settings.Environment[name]) }
	return cmp.Or(getenv("SLURMD_NODENAME"), host), schedulerfile.CurrentJob(getenv)
}

package engine

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net"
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
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/inbox"
	"github.com/gdask/gdask/sdk/worker/internal/localdir"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/calls"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/taskprofile"
	"github.com/gdask/gdask/sdk/worker/state"
)

// Worker is a running worker.
type Worker struct {
	settings  Settings
	id        string
	name      string
	address   string // contact address
	directory *lockeddir.Dir
	logs      *logs.Logger

	inbox       *inbox.Inbox[taskState]
	stats       atomic.Pointer[state.Stats] // of the machine, after its last batch of events
	executor    *exec.Executor
	profile     *taskprofile.Recorder
	spiller     *spill.Spiller
	programs    *parent.Programs // the program hosts
	calls       *calls.Sender
	pythonTasks pythonTasks
	programsCPU cpuRate
	// programUnknown says that this process does not know which program it is, and has logged it.
	programUnknown atomic.Bool
	output         *hostedOutput
	actors         *actors.Actors
	actorCaller    *actor.Caller
	pool           *wire.Pool // connections for requests to the scheduler, peers and the nanny

	session   session
	status    status
	listener  *comm.Listener
	server    *wire.Server
	transfers transfers
	memory    memoryMonitor
	rest      rest
	plugins   plugins
	hostIO    hostIO
	dashboard *dashboard

	ctx     context.Context // ends when the worker has left the scheduler
	cancel  context.CancelCauseFunc
	wg      sync.WaitGroup
	leaving atomic.Bool // startLeaving was called
	done    chan struct{}
	err     error // why it ended; valid after done
}

var _ hook.Worker = (*Worker)(nil) // plugins and tasks see the worker as this

// Start joins the scheduler and returns when the worker is running. When ctx ends
// before that, Start fails; afterwards ctx has no effect.
func Start(ctx context.Context, s Settings) (*Worker, error) {
	s, err := s.withDefaults()
	if err != nil {
		return nil, err
	}
	if s.DeathTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.DeathTimeout,
			fmt.Errorf("worker: not joined within the death timeout of %v", s.DeathTimeout))
		defer cancel()
	}
	w := newWorker(s)
	if err := w.open(ctx); err != nil {
		w.undoStart(err) //nolint:contextcheck // cleaning up has its own time
		return nil, err
	}
	if err := w.startPython(ctx); err != nil {
		w.undoStart(err) //nolint:contextcheck // cleaning up has its own time
		return nil, err
	}
	w.settings.Preload.Setup(ctx, "worker", w, w.settings.Registry)
	w.plugins.userMetrics.start(w.ctx) //nolint:contextcheck // these functions may run as long as the worker
	if err := w.join(ctx); err != nil {
		w.undoStart(err) //nolint:contextcheck // cleaning up has its own time
		return nil, err
	}
	w.settings.Process.add(w)
	w.wg.Go(w.sendHeartbeats)
	w.wg.Go(w.watchMemory)
	w.wg.Go(w.watchPrograms)
	w.wg.Go(w.profileTasks)
	w.wg.Go(w.notifyTransitions)
	w.installPlugins()
	w.setStatus("running")
	if exit := w.pythonTasks.exit.Load(); exit != nil { // as when a plugin has crashed
		w.endWithPython(exit) //nolint:contextcheck // the end has its own time
	}
	return w, nil
}

// newWorker makes a worker that has opened nothing yet.
func newWorker(s Settings) *Worker {
	w := &Worker{
		settings: s, id: newID("Worker"), done: make(chan struct{}),
		session: newSession(), status: newStatus(), memory: newMemoryMonitor(),
	}
	if s.OpenProgram == nil {
		w.settings.OpenProgram = w.openProgram
	}
	w.ctx, w.cancel = context.WithCancelCause(context.Background())
	w.logs = logs.New(s.Logger, cmp.Or(s.Logger.Name(), "gdask.worker"), s.Tuning.LogLength, w.forwardLine)
	w.plugins = newPlugins(w)
	w.stats.Store(&state.Stats{})
	w.pool = wire.NewPool(w.dial, s.Wire, 0)
	w.server = &wire.Server{Settings: s.Wire, Logger: w.logs, Handle: w.serveRequest}
	w.actorCaller = &actor.Caller{Pool: w.pool, Scheduler: s.Scheduler}
	return w
}

// newID returns a name that no other process has.
func newID(kind string) string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return kind + "-" + hex.EncodeToString(b[:])
}

// dial connects to a peer, the scheduler or the nanny. It has a timeout of its own,
// because that of a transfer grows with the bytes to copy.
func (w *Worker) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, w.settings.Tuning.ConnectTimeout)
	defer cancel()
	return w.settings.Transports.Dial(ctx, address)
}

// slowDirectoryWarning is for the first worker of a process: the disk of the others is the same.
var slowDirectoryWarning sync.Once

// open makes all that the worker needs before it can join the scheduler.
func (w *Worker) open(ctx context.Context) (err error) {
	if w.settings.Tuning.NoSharedMemory {
		sharedmemory.SwitchOff()
	}
	start := time.Now()
	if w.directory, err = localdir.Open(w.settings.LocalDirectory); err != nil {
		return err
	}
	if took := time.Since(start); took > slowDirectory {
		slowDirectoryWarning.Do(func() {
			w.logs.Warn("making the local directory took long; values that go to disk will take long as well: use a local disk",
				"path", w.directory.Path(), "took", took)
		})
	}
	if err := w.listen(ctx); err != nil {
		return err
	}
	w.openTasks(w.directory.Path())
	if w.dashboard, err = w.serveDashboard(ctx); err != nil {
		return err
	}
	if w.settings.OwnProcess {
		garbage.AllowMinimum()
	}
	if w.settings.OwnProcess && w.settings.MemoryLimit > 0 {
		limitHeap(w.heapLimit())
		sharedmemory.UseDisk(w.spiller.Disk(w.room()))
		context.AfterFunc(w.ctx, func() { sharedmemory.UseDisk(nil) }) //nolint:contextcheck // w.ctx ends with the worker, and ctx with its start
	}
	w.wg.Go(func() { w.spiller.Run(w.ctx) })
	w.wg.Go(func() { w.server.Serve(w.ctx, w.listener) }) // last: a peer may know the address from an earlier worker
	return nil
}

// openTasks makes the parts that run tasks and keep their results in memory or in a
// directory.
func (w *Worker) openTasks(directory string) {
	s, limits := &w.settings, w.memoryLimits()
	w.spiller = spill.New(spill.Settings{
		Dir: filepath.Join(directory, storageDirectory), MaxBytes: s.Memory.MaxSpill, Compress: !strings.EqualFold(s.Memory.Compression, "none"),
		MaxInMemory: limits.Target, Post: w.post, Logger: w.logs,
	})
	w.programs = w.newPrograms()
	w.executor = exec.New(exec.Settings{
		Slots: s.NThreads, Registry: s.Registry, Execute: s.Execute, Post: w.post, Spiller: w.spiller, Worker: w,
		SendsResults: w.sendsResults,
		NewActor:     func(key wire.Key, object any) (any, error) { return w.actors.Create(key, object) },
	})
	w.calls = calls.New(w.executor, calls.Settings{Program: w.ownProgram, Borrow: w.borrowProgramHost, OneCallPerSlot: s.OneCallPerThread})
	tasks := newTaskState(state.Config{
		Address: w.address, Host: s.Transports.Host, NThreads: s.NThreads, Resources: s.Resources,
		TransferLimit: int64(s.Memory.Transfer * float64(s.MemoryLimit)), Memory: limits, Seed: uint64(time.Now().UnixNano()),
		MaxPeers: s.Tuning.Outgoing, BatchBytes: s.Tuning.MessageBytes, LogLength: s.Tuning.StoryLength,
	})
	if s.Python != nil {
		tasks.prefetch.Seconds = pythonPrefetch
	}
	w.profile = taskprofile.NewRecorder(s.NThreads, w.executor.RunningTasks)
	w.actors = actors.New(w.ctx, actors.Settings{Address: w.address, Executor: w.executor, Logger: w.logs})
	w.inbox = inbox.New(tasks, inbox.Handler[taskState]{BeforeBatch: w.beforeBatch, Handle: w.handle, AfterBatch: w.afterBatch})
}

// post hands an event to the state machine without waiting.
func (w *Worker) post(event state.Event) { w.inbox.Post(event) }

// listen opens the address for peers and clients.
func (w *Worker) listen(ctx context.Context) error {
	address, err := w.listenAddress()
	if err != nil {
		return err
	}
	if w.listener, err = w.settings.Transports.Listen(ctx, address); err != nil {
		return fmt.Errorf("worker: listen on %s: %w", address, err)
	}
	w.address = w.listener.ContactAddress()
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

func (w *Worker) listenAddress() (string, error) {
	if w.settings.ListenAddress != "" {
		return w.settings.ListenAddress, nil
	}
	address, err := w.settings.Transports.ListenAddressFor(w.settings.Scheduler)
	if err != nil {
		return "", fmt.Errorf("worker: scheduler address: %w", err)
	}
	return address, nil
}

// listenedAddress is where the worker listens. Go says [::] for all addresses, also when it was asked for 0.0.0.0.
func (w *Worker) listenedAddress() string {
	if strings.Contains(w.settings.ListenAddress, "0.0.0.0:") {
		return strings.Replace(w.listener.ListenAddress(), "[::]", "0.0.0.0", 1)
	}
	return w.listener.ListenAddress()
}

// Name is the worker's name.
func (w *Worker) Name() string { return w.name }

// Address is the worker's contact address.
func (w *Worker) Address() string { return w.address }

// NThreads is the number of tasks that run at a time.
func (w *Worker) NThreads() int { return w.settings.NThreads }

// Keys are the keys of the results that the worker has.
func (w *Worker) Keys() (keys []wire.Key) {
	for _, k := range w.storedKeys() {
		keys = append(keys, k.Key)
	}
	return keys
}

// Scheduler is the scheduler's contact address.
func (w *Worker) Scheduler() string { return w.settings.Scheduler }

// Transports are the protocols that the worker can dial with.
func (w *Worker) Transports() *comm.Set { return w.settings.Transports }

// Go runs f in a goroutine that the worker waits for when it ends. It returns false,
// and does not run f, when the worker is ending.
func (w *Worker) Go(f func()) bool { return w.executor.Go(f) }

// Actors calls the methods of actors from this worker.
func (w *Worker) Actors() *actor.Caller { return w.actorCaller }

// LocalDirectory is the worker's private directory. It is removed when the worker
// ends.
func (w *Worker) LocalDirectory() string { return w.directory.Path() }

// Logger writes to the worker's log, which clients can read.
func (w *Worker) Logger() hclog.Logger { return w.logs }

// Done is closed when the worker has ended.
func (w *Worker) Done() <-chan struct{} { return w.done }

// Err says why the worker ended. It is nil while the worker runs, and when it ended
// because somebody asked for it.
func (w *Worker) Err() error {
	select {
	case <-w.done:
		return w.err
	default:
		return nil
	}
}

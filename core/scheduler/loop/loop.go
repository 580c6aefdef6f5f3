package loop

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/core/scheduler/tracing"
	"github.com/gdask/gdask/sdk/helper/knownerrors"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/wire"
)

// ErrClosed is returned for requests to a closed scheduler. The request was not handled,
// so it is safe to retry.
var ErrClosed error = closedError{}

type closedError struct{}

// Error implements error.
func (closedError) Error() string { return "scheduler: closed" }

// Pickle implements wire.Pickler. Dask workers and clients treat the resulting exception
// as a lost connection rather than a response.
func (e closedError) Pickle() []byte { return pickle.Error("ConnectionError", e.Error()) }

// Is matches ErrNotHandled, so that clients know they can retry with the next scheduler.
func (closedError) Is(target error) bool { return target == knownerrors.ErrNotHandled }

// flushEvery is the number of items between flushes of outgoing messages. It lets workers
// start while a long batch is still being processed.
const flushEvery = 512

// maxTurn is the time after which a turn leaves its remaining items to the next one, so that its messages are
// sent and its records are saved.
const maxTurn = 10 * time.Millisecond

// Loop drives a session. Unless documented otherwise, its methods and the session may be used only
// from functions passed to Do, Read or Post.
type Loop struct {
	session *session.Session
	inbox   *inbox
	environment
	connections
	subscribers

	journal     *journal.Journal // nil if the scheduler has none; set before any peer connects
	syncWaiters []func()         // callers of Sync in the current turn
	syncsNow    bool             // a client has asked for an urgent confirmation in the current turn
	batchStore  *store.Store

	// What requests are waiting for.
	operations   pendingOperations
	shuffleRuns  map[int64]runContext
	recovery     recoveryWaiters
	batchSettled wait.Notifier
	peersChanged wait.Notifier

	stats        loopStats
	sharedParts  sharedParts
	packages     schedulerPackages
	failures     failure.Logger
	computations ring.Ring[*Computation]

	done      chan struct{}
	suspended bool  // see Suspend
	closing   bool  // peers have been told of the shutdown, so no others may join
	panicked  error // panic that stopped the loop; valid once done is closed
}

// connections holds what the loop knows about connections, apart from those in the session.
type connections struct {
	unsent        []*batchedSend
	dismissed     []string                   // stream IDs; see dismiss
	closedWorkers []string                   // addresses, from CloseWorker until a worker registers there again
	retired       map[string]*wire.Stream    // Dask workers that were asked to exit but are still running, by address
	clientReaders map[string]<-chan struct{} // by client; closed when its latest connection has been fully read

	heartbeatInterval atomic.Int64 // of workers, for use outside the loop
	backlogCheck      *time.Timer  // see state.Output.CheckBacklogsIn

	unconfirmedGraphs unconfirmedGraphs // updated by the clients' readers

	workerGate, programGate gate // see session.AdmissionChanged
}

// environment holds the dependencies that the scheduler passes to New.
type environment struct {
	admitter       *admitter.Admitter
	options        options.Options
	log            *logs.Logger
	ctx            context.Context // cancelled when the scheduler closes
	background     *sync.WaitGroup // goroutines that the scheduler waits for on close
	closeScheduler func()          // closes the scheduler and blocks until it is done
	requests       RequestServer
	traces         *tracing.Exporter // nil if tracing is disabled
}

// RequestServer is the part of the scheduler that handles requests.
type RequestServer interface {
	// AssignPlugins adds the plugins that a new worker must install to its registration reply. It is called on the loop.
	AssignPlugins(w *session.Worker, response *wire.RegisterWorkerReply)

	// SyncPlugins gives a worker that has registered or returned exactly the scheduler's plugins. It must
	// be called on the loop, and holds the worker's messages until it has finished in the background.
	SyncPlugins(w *session.Worker, registered bool)

	// StreamReached is called when a client's stream reaches a marker that a request is
	// waiting for.
	StreamReached(mark string)

	// HandlesOnStream reports whether user code handles the stream messages named op.
	HandlesOnStream(op string) bool

	// HandleOnStream passes such a message from a "client" or "worker" to that code. It
	// blocks, so it must not be called on the loop.
	HandleOnStream(role, sender string, m *wire.UnknownMsg)

	// TaskForgotten is called for keys that were passed to Machine.ReportForgotten.
	TaskForgotten(k wire.Key)

	// ReplaceWorker asks an unresponsive worker's nanny to start a replacement.
	ReplaceWorker(w *session.Worker)

	// StopNannies asks nannies to exit. It blocks, so it must not be called on the loop.
	StopNannies(ctx context.Context, addresses []string)
}

// subscribers holds the plugins, clients and cluster managers that receive notifications.
type subscribers struct {
	plugins         SchedulerPlugins
	pluginRunners   []*PluginRunner // scheduler plugins that receive notifications
	seenTransitions uint64          // number of transitions delivered to plugins
	seenRuns        int64           // number of finished runs delivered to plugins
	topics          Topics
	statusWatchers  map[*statusWatcher]struct{}
}

// New returns a loop that is ready for Attach and Run. When the loop needs to shut down the
// scheduler, it calls closeScheduler in a new goroutine.
func New(ctx context.Context, background *sync.WaitGroup, o options.Options, log *logs.Logger, closeScheduler func()) *Loop {
	l := &Loop{
		inbox:       newInbox(),
		environment: environment{options: o, log: log, ctx: ctx, background: background, closeScheduler: closeScheduler},
		connections: connections{retired: map[string]*wire.Stream{}, clientReaders: map[string]<-chan struct{}{}},
		subscribers: subscribers{
			topics:         newTopics(o.EventLength, o.EventsCleanupDelay),
			statusWatchers: map[*statusWatcher]struct{}{},
		},
		operations:   pendingOperations{waiting: map[int64]chan<- state.OperationResult{}},
		shuffleRuns:  map[int64]runContext{},
		packages:     schedulerPackages{known: make(chan struct{})},
		computations: ring.New[*Computation](maxComputations),
		done:         make(chan struct{}),
	}

	l.admitter = admitter.New(o.Admission, l.recordDecision)
	l.backlogCheck = time.NewTimer(session.TickInterval)
	l.session = session.New(time.Now(), sessionConfig(o), driver{l})
	l.topics.isConnected = func(topic string) bool { return l.session.Worker(topic) != nil || l.session.Client(topic) != nil }

	if Created != nil {
		Created(l)
	}
	return l
}

// Created is called with each new loop. It is nil except in the simulation, which pauses and inspects schedulers.
var Created func(*Loop)

func sessionConfig(o options.Options) session.Config {
	c := session.Config{
		State:          *o.State,
		Coord:          o.Coord,
		GDaskWorkerTTL: o.GDaskWorkerTTL,
		WorkerGrace:    o.WorkerGrace,
		ClientTTL:      o.ClientTTL,
		ClientGrace:    o.ClientGrace,
		IdleTimeout:    o.IdleTimeout,
		Journaled:      !o.DisableJournal,
		RefusesCode:    o.Programs.Senders == options.Nobody,
	}
	c.State.UnsupportedTasks = cmp.Or(o.UnsupportedTasks, c.State.UnsupportedTasks)
	c.State.RefusesCommands = c.RefusesCode
	return c
}

// Attach sets the request server, which needs the loop to be created, and the exporter of traces, if
// any. It must be called before Run.
func (l *Loop) Attach(requests RequestServer, traces *tracing.Exporter) {
	l.requests = requests
	l.traces = traces
}

// Session returns the scheduler's state.
func (l *Loop) Session() *session.Session { return l.session }

// Machine returns the session's task state machine, for queries.
func (l *Loop) Machine() *state.Machine { return l.session.Machine() }

// Log returns the scheduler's logger. It may be called from any goroutine.
func (l *Loop) Log() *logs.Logger { return l.log }

// PeersChanged returns a channel that is closed when a worker or client next joins, leaves or changes status.
func (l *Loop) PeersChanged() <-chan struct{} { return l.peersChanged.Next() }

// RunFunction is the name of Run as it appears in stack traces.
const RunFunction = "github.com/gdask/gdask/core/scheduler/loop.(*Loop).Run"

// Run processes batches of items until the inbox is closed.
func (l *Loop) Run() {
	defer close(l.done)
	defer l.closeAfterPanic()
	defer l.logRemainingFailures()

	var spare []item
	for {
		items, ok := l.inbox.take(spare)
		if !ok {
			return
		}

		for rest := items; len(rest) > 0; {
			start := time.Now()
			l.session.BeginTurn(start)
			n := l.processTurn(rest)
			l.commit()
			if l.suspended {
				return
			}

			l.stats.recordTurn(time.Since(start), n)
			rest = rest[n:]
		}

		clear(items)
		spare = items
		if cap(spare) > maxReusedBuffer {
			spare = nil
		}
	}
}

// processTurn processes at least one item, and returns how many.
func (l *Loop) processTurn(items []item) (n int) {
	for n < len(items) {
		it := &items[n]
		n++

		switch {
		case it.from != nil && it.from.Removed(): // dropped; see item.from
		case it.ev != nil:
			if finished, ok := it.ev.(state.TaskFinished); ok && it.from != nil {
				l.reportImports(it.from, finished.Key)
			}
			l.session.Apply(it.ev)
		default:
			it.fn()
			if l.suspended {
				return n
			}
		}

		if n%flushEvery == 0 {
			l.session.Flush()
		}
		if it.endsPush && n < len(items) && time.Since(l.session.Now()) > maxTurn {
			break
		}
	}

	l.session.FinishTurn()
	return n
}

// Apply passes an event to the state machine.
func (l *Loop) Apply(e state.Event) { l.session.Apply(e) }

// Push queues an event for the state machine and returns immediately. It returns false if
// the loop has stopped. It may be called from any goroutine.
func (l *Loop) Push(e state.Event) bool { return l.inbox.push(item{ev: e}) }

// Close stops the loop once the queued work has been processed.
func (l *Loop) Close() { l.inbox.close() }

// Wait waits for the loop to exit. It returns an error if the loop panicked or ctx is
// done first.
func (l *Loop) Wait(ctx context.Context) error {
	select {
	case <-l.done:
		return l.panicked
	case <-ctx.Done():
		return fmt.Errorf("scheduler: timed out waiting for the event loop to stop: %w", context.Cause(ctx))
	}
}

// Post queues fn to run on the loop and returns immediately. It returns false if the loop
// has stopped. It may be called from any goroutine.
func (l *Loop) Post(fn func()) bool { return l.inbox.push(item{fn: fn}) }

// Do runs fn on the loop and waits for it to return. If Do returns an error, either fn
// has not run and never will, or it panicked and the scheduler is closing. Do must not be
// called on the loop.
func (l *Loop) Do(ctx context.Context, fn func()) error {
	var taken atomic.Bool // claimed by the loop when it starts fn, or by Do when it gives up
	done := make(chan struct{})
	err := ErrClosed
	posted := l.Post(func() {
		if taken.CompareAndSwap(false, true) {
			defer close(done)
			fn()
			err = nil
		}
	})
	if !posted {
		return ErrClosed
	}

	select {
	case <-done:
		return err
	case <-l.done: // the loop panicked, or exited after running fn
	case <-ctx.Done():
	}

	if taken.CompareAndSwap(false, true) {
		return cmp.Or(context.Cause(ctx), ErrClosed)
	}

	<-done // fn has already started
	return err
}

// Read is like Do, but for functions that do not modify state. A panic in fn leaves the
// state valid, so it is returned as an error and the scheduler keeps running.
func (l *Loop) Read(ctx context.Context, fn func()) error {
	var failed error
	err := l.Do(ctx, func() {
		defer func() {
			if r := recover(); r != nil {
				l.log.Error(MachineDefect, "problem", "panic while reading state",
					"panic", r, "stack", string(debug.Stack()))
				failed = fmt.Errorf("internal scheduler error: %v; see the scheduler log for the stack trace", r)
			}
		}()
		fn()
	})
	if err != nil {
		return err
	}
	return failed
}

// closeAfterPanic shuts down the scheduler after a panic, since the state may be
// inconsistent. So may the turn's records, which are dropped. Close then returns the panic as an error.
func (l *Loop) closeAfterPanic() {
	r := recover()
	if r == nil {
		return
	}

	l.log.Error("panic while updating state, shutting down scheduler", "panic", r, "stack", string(debug.Stack()))
	l.panicked = fmt.Errorf("scheduler: shut down after a panic while updating state: %v; "+
		"see the scheduler log for the stack trace", r)
	l.inbox.close()
	go l.closeScheduler()
}

package loop

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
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

// fireAndForget is the client that owns fire_and_forget tasks, as in Dask.
const fireAndForget = "fire-and-forget"

// flushEvery is the number of items between flushes of outgoing messages. It lets workers
// start while a long batch is still being processed.
const flushEvery = 512

// Loop owns the state machine and all state that changes with it. Unless documented
// otherwise, its fields and methods may be used only from functions passed to Do, Read or
// Post.
type Loop struct {
	Machine *state.Machine
	inbox   *inbox
	now     time.Time // start time of the current batch

	peers
	subscribers
	coordination coordination
	operations   pendingOperations
	shuffleRuns  map[int64]runContext // shuffle runs that requests are waiting on
	statistics
	environment
	journaling
	uploadState
	batches
	packages     schedulerPackages
	failures     failure.Logger
	Computations ring.Ring[*Computation] // recent computations of Python clients

	done      chan struct{}
	suspended bool  // see Suspend
	panicked  error // panic that stopped the loop; valid once done is closed
}

// statistics tracks the scheduler's load.
type statistics struct {
	loopStats
	Totals    Totals
	idleTimer idleTimer
	lastTick  time.Time // used to detect that the process was suspended
}

// environment holds the dependencies that the scheduler passes to New.
type environment struct {
	options        options.Options
	Log            *logs.Logger
	ctx            context.Context // cancelled when the scheduler closes
	background     *sync.WaitGroup // goroutines that the scheduler waits for on close
	closeScheduler func()          // closes the scheduler and blocks until it is done
	Requests       RequestServer
	Traces         *tracing.Exporter // nil if tracing is disabled
}

// RequestServer is the part of the scheduler that handles requests.
type RequestServer interface {
	// AssignPlugins adds the plugins that a new worker must install to its registration reply.
	AssignPlugins(w *Worker, answer *wire.RegisterWorkerReply)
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
	ReplaceWorker(w *Worker)
	// StopNannies asks nannies to exit. It blocks, so it must not be called on the loop.
	StopNannies(ctx context.Context, addresses []string)
}

// peers holds the workers and clients, and their outgoing messages.
type peers struct {
	Workers map[string]*Worker
	Clients map[string]*Client
	unsent  []*batchedSend
	// Cached recipients of the last message, which usually receive the next one too.
	lastWorker *Worker
	lastClient *Client

	startingNannies map[string]startingNanny
	retired         map[string]*wire.Stream // Dask workers that were asked to exit but are still running, by address
	rejected        []state.RejectedWorker  // workers rejected by the state machine
	WorkersChanged  wait.Notifier           // signaled when a worker or client joins, leaves or changes status
}

// subscribers holds the plugins, clients and cluster managers that receive notifications.
type subscribers struct {
	SchedulerPlugins SchedulerPlugins
	pluginRunners    []*PluginRunner // scheduler plugins that receive notifications
	seenTransitions  uint64          // number of transitions delivered to plugins
	seenRuns         int64           // number of finished runs delivered to plugins
	Topics           Topics
	statusWatchers   map[*statusWatcher]struct{}
}

// Totals holds cumulative counts since startup.
type Totals struct {
	WorkersAdded, WorkersRemoved int64
	ClientsAdded, ClientsRemoved int64
}

// New returns a loop that is ready to be started with Run. Requests must be set first.
// When the loop needs to shut down the scheduler, it calls closeScheduler in a new
// goroutine.
func New(ctx context.Context, background *sync.WaitGroup, o options.Options, log *logs.Logger, closeScheduler func()) *Loop {
	rules := *o.State
	rules.UnsupportedTasks = cmp.Or(o.UnsupportedTasks, rules.UnsupportedTasks)
	rules.RefusesCommands = o.Programs.Senders == options.Nobody
	rules.WorkerTTL = 0 // enforced by checkWorkers, which sees all messages, not just heartbeats
	l := &Loop{
		Machine: state.New(rules), inbox: newInbox(), coordination: newCoordination(o),
		peers: peers{
			Workers: map[string]*Worker{}, Clients: map[string]*Client{},
			startingNannies: map[string]startingNanny{}, retired: map[string]*wire.Stream{},
		},
		subscribers: subscribers{Topics: newTopics(o.EventLength, o.EventsCleanupDelay), statusWatchers: map[*statusWatcher]struct{}{}},
		operations:  pendingOperations{waiting: map[int64]chan<- state.OperationResult{}},
		shuffleRuns: map[int64]runContext{},
		statistics:  statistics{idleTimer: idleTimer{limit: o.IdleTimeout}},
		environment: environment{options: o, Log: log, ctx: ctx, background: background, closeScheduler: closeScheduler},
		packages:    schedulerPackages{known: make(chan struct{})},
		done:        make(chan struct{}), Computations: ring.New[*Computation](maxComputations),
	}
	l.Topics.isHere = func(topic string) bool { return l.Workers[topic] != nil || l.Clients[topic] != nil }
	return l
}

// RunFunction is the name of Run as it appears in stack traces.
const RunFunction = "github.com/gdask/gdask/core/scheduler/loop.(*Loop).Run"

// Run processes batches of items until the inbox is closed.
func (l *Loop) Run() {
	defer close(l.done)
	defer l.closeAfterPanic()
	defer l.logRemainingFailures()
	l.now = time.Now()
	l.Apply(state.AddClient{ID: fireAndForget})
	var spare []item
	for {
		items, ok := l.inbox.take(spare)
		if !ok {
			return
		}
		l.now = time.Now()
		l.processBatch(items)
		l.commit()
		if l.suspended {
			return
		}
		l.recordBatch(time.Since(l.now), len(items))
		clear(items)
		spare = items
		if cap(spare) > maxKeptBatch {
			spare = nil
		}
	}
}

func (l *Loop) processBatch(items []item) {
	for i := range items {
		it := &items[i]
		switch {
		case it.from != nil && it.from.Removed:
		case it.ev != nil:
			l.Machine.Apply(l.now, it.ev)
		default:
			if it.fn(); l.suspended {
				return
			}
		}
		if i%flushEvery == flushEvery-1 {
			l.Flush()
		}
	}
	l.runBatches()
	l.Flush()
	if len(l.coordination.awaitingTasks) > 0 {
		l.submitForKnownTasks()
	}
}

// Apply passes an event to the state machine.
func (l *Loop) Apply(e state.Event) { l.Machine.Apply(l.now, e) }

// Flush sends the messages that the state machine has produced since the last flush.
func (l *Loop) Flush() {
	out := l.Machine.Drain()
	if len(l.pluginRunners) > 0 {
		l.notifyTransitions()
	}
	l.deliver(&out)
}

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
	if !l.Post(func() {
		if taken.CompareAndSwap(false, true) {
			defer close(done)
			fn()
			err = nil
		}
	}) {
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
				l.Log.Error(MachineDefect, "problem", "panic while reading state", "panic", r, "stack", string(debug.Stack()))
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
// inconsistent. Close then returns the panic as an error.
func (l *Loop) closeAfterPanic() {
	r := recover()
	if r == nil {
		return
	}
	l.Log.Error("panic while updating state, shutting down scheduler", "panic", r, "stack", string(debug.Stack()))
	l.panicked = fmt.Errorf("scheduler: shut down after a panic while updating state: %v; see the scheduler log for the stack trace", r)
	l.inbox.close()
	l.notifyAfterSync() // the batch's records are dropped, since they may be inconsistent too
	go l.closeScheduler()
}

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

// ErrClosed is the error of requests to a scheduler that has closed. It has not handled them, so they can be repeated.
var ErrClosed error = closedError{}

type closedError struct{}

// Error implements error.
func (closedError) Error() string { return "scheduler: closed" }

// Pickle implements wire.Pickler. Dask's workers and clients treat it as a lost connection, and not as an answer.
func (e closedError) Pickle() []byte { return pickle.Error("ConnectionError", e.Error()) }

// Is tells clients that they may ask the next scheduler.
func (closedError) Is(target error) bool { return target == knownerrors.ErrNotHandled }

// flushEvery is the number of items after which outgoing messages are sent, so that
// workers can start while a long batch is still processed.
const flushEvery = 512

// Loop owns the state machine and everything that changes with it. Only functions that
// are passed to Do, Read or Post may use its fields, and its methods that do not say
// otherwise.
type Loop struct {
	Machine *state.Machine
	inbox   *inbox
	now     time.Time // when the current batch was taken

	peers
	subscribers
	coordination coordination
	operations   pendingOperations
	shuffleRuns  map[int64]runContext // those that requests wait for
	statistics
	environment
	packages     schedulerPackages
	failures     failure.Logger
	Computations ring.Ring[*Computation] // the latest ones of Python clients

	done      chan struct{}
	suspended bool  // see Suspend
	panicked  error // the panic that ended the loop; valid after done
}

// statistics say how busy the scheduler was.
type statistics struct {
	loopStats
	Totals    Totals
	idleTimer idleTimer
	lastTick  time.Time // to notice that this process was stopped for a while
}

// environment is what the scheduler passes to New.
type environment struct {
	options        options.Options
	Log            *logs.Logger
	ctx            context.Context // ends when the scheduler closes
	background     *sync.WaitGroup // goroutines that the scheduler waits for when it closes
	closeScheduler func()          // closes the scheduler and waits for that
	Requests       RequestServer
	Traces         *tracing.Exporter // nil when nobody wants them
}

// RequestServer is the part of the scheduler that answers requests.
type RequestServer interface {
	// AssignPlugins adds the plugins that a new worker installs to the answer to its registration.
	AssignPlugins(w *Worker, answer *wire.RegisterWorkerReply)
	// StreamReached is called when the stream of a client has reached a mark that a
	// request waits for.
	StreamReached(mark string)
	// TaskForgotten is called for keys that were passed to Machine.ReportForgotten.
	TaskForgotten(k wire.Key)
	// ReplaceWorker has the nanny of a silent worker start another one.
	ReplaceWorker(w *Worker)
}

// peers are the workers and clients, and what is to be sent to them.
type peers struct {
	Workers map[string]*Worker
	Clients map[string]*Client
	unsent  []*batchedSend
	// The receivers of the last message. The next message mostly goes to the same ones.
	lastWorker *Worker
	lastClient *Client

	startingNannies map[string]startingNanny
	retired         map[string]*wire.Stream // of Dask's workers that were told to end and have not done so yet, by address
	rejected        []state.RejectedWorker  // workers that the state machine refused
	WorkersChanged  wait.Notifier           // when a worker or client joins, leaves or changes its status
}

// subscribers want to know what happens: plugins, clients and cluster managers.
type subscribers struct {
	SchedulerPlugins SchedulerPlugins
	pluginRunners    []*PluginRunner // those of SchedulerPlugins that are notified
	seenTransitions  uint64          // number of transitions that the plugins know
	seenRuns         int64           // number of finished runs that they know
	Topics           Topics
	statusWatchers   map[*statusWatcher]struct{}
}

// Totals counts since the start.
type Totals struct {
	WorkersAdded, WorkersRemoved int64
	ClientsAdded, ClientsRemoved int64
}

// New creates a loop, which starts with Run. closeScheduler is called in a new
// goroutine when the loop wants the scheduler to close. Set Requests before Run.
func New(ctx context.Context, background *sync.WaitGroup, o options.Options, log *logs.Logger, closeScheduler func()) *Loop {
	rules := *o.State
	rules.WorkerTTL = 0 // checkWorkers applies it, since it sees every message of a worker and not only heartbeats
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

// RunFunction is the name of Run in stacks.
const RunFunction = "github.com/gdask/gdask/core/scheduler/loop.(*Loop).Run"

// Run processes batches of items until the inbox is closed.
func (l *Loop) Run() {
	defer close(l.done)
	defer l.closeAfterPanic()
	defer l.logRemainingFailures()
	l.now = time.Now()
	l.Apply(state.AddClient{ID: "fire-and-forget"}) // wants the tasks of fire_and_forget, as in Dask
	var spare []item
	for {
		items, ok := l.inbox.take(spare)
		if !ok {
			return
		}
		l.now = time.Now()
		l.processBatch(items)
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

// Push passes an event to the state machine and does not wait. It reports false when
// the loop has ended. Any goroutine may call it.
func (l *Loop) Push(e state.Event) bool { return l.inbox.push(item{ev: e}) }

// Close ends the loop after the work that it has been given.
func (l *Loop) Close() { l.inbox.close() }

// Wait waits until the loop has ended. It returns an error when a panic has ended it, or
// when ctx ends first.
func (l *Loop) Wait(ctx context.Context) error {
	select {
	case <-l.done:
		return l.panicked
	case <-ctx.Done():
		return fmt.Errorf("scheduler: close: the loop did not end in time: %w", context.Cause(ctx))
	}
}

// Post has the loop call fn and does not wait. It reports false when the loop has
// ended. Any goroutine may call it.
func (l *Loop) Post(fn func()) bool { return l.inbox.push(item{fn: fn}) }

// Do has the loop call fn and waits. After an error fn has not run and never will,
// unless fn panicked; then the scheduler closes. Any goroutine but the loop may call
// it.
func (l *Loop) Do(ctx context.Context, fn func()) error {
	var taken atomic.Bool // set by the loop when it starts fn, or by Do when it gives up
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
	case <-l.done: // the loop panicked, or it ended after fn
	case <-ctx.Done():
	}
	if taken.CompareAndSwap(false, true) {
		return cmp.Or(context.Cause(ctx), ErrClosed)
	}
	<-done // fn has started: wait for it
	return err
}

// Read is like Do, for functions that change nothing. When fn panics, the state is
// still valid, so the panic becomes an error of this caller and the scheduler
// continues.
func (l *Loop) Read(ctx context.Context, fn func()) error {
	var failed error
	err := l.Do(ctx, func() {
		defer func() {
			if r := recover(); r != nil {
				l.Log.Error(MachineDefect, "problem", "a panic while reading it", "panic", r, "stack", string(debug.Stack()))
				failed = fmt.Errorf("internal failure of the scheduler: %v; its log has the stack", r)
			}
		}()
		fn()
	})
	if err != nil {
		return err
	}
	return failed
}

// closeAfterPanic closes the scheduler after a panic, since the state may be half
// changed. Close then returns the panic as an error.
func (l *Loop) closeAfterPanic() {
	r := recover()
	if r == nil {
		return
	}
	l.Log.Error("the scheduler closes: changing its state panicked", "panic", r, "stack", string(debug.Stack()))
	l.panicked = fmt.Errorf("scheduler: closed because changing its state panicked: %v; its log has the stack", r)
	l.inbox.close()
	go l.closeScheduler()
}

// Package exec runs tasks in a worker's slots.
//
// An [Executor] has one slot per worker thread. A [Run] represents a single run of a
// task: it provides the task's context, decodes its inputs, calls its function, and
// reports the outcome to the worker's state machine.
package exec

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/state"
)

// Settings configures an Executor. Only Execute and Runtimes may be nil.
type Settings struct {
	Slots    int
	Registry *task.Registry // functions for the "go" runtime
	Runtimes Runtimes       // the default has only Go

	// Execute runs a task. If nil, [Run.Invoke] is used.
	Execute func(ctx context.Context, r *Run) (any, error)

	// NewActor wraps the object returned by an actor's task in the value that the worker stores.
	NewActor func(key wire.Key, object any) (any, error)

	// Post delivers an event or a slice of events to the worker's state machine, or a
	// func() to run with exclusive access to it. Post does not wait.
	Post func(event state.Event)

	// SendsResults reports whether the scheduler relays small results to clients, saving
	// them a fetch, and whether it is in this process. If nil, it never does.
	SendsResults func() (sends, byReference bool)

	// Environment returns the ID of the environment that the Python process serves, or "" for the
	// worker's own. It may be nil. BaseEnvironment is the ID of the worker's own, if its cluster sent that.
	Environment     func() string
	BaseEnvironment string

	// PythonCode identifies the code that a task of a program can reach from the names in its
	// pickles. It is nil if there is no Python process.
	PythonCode func(ctx context.Context, program string, names []string) (string, error)

	// PythonSteps returns a list of the names of the calls in a Python task's run spec. It is nil
	// if there is no Python process.
	PythonSteps func(ctx context.Context, program string, spec wire.Opaque) (wire.Opaque, error)

	// AwaitFunctions makes a task complete only when its function returns, even after a
	// timeout. Program hosts set it because their worker enforces the timeout.
	AwaitFunctions bool

	// Host and Job tell the users of batches where their tasks ran.
	Host, Job string

	// SendLongOutput stores a chunk of a batch task's long output at the scheduler. If nil, such output is cut.
	SendLongOutput func(ctx context.Context, chunk *wire.SpillChunk) error

	Spiller *spill.Spiller
	Worker  hook.Worker // the worker as exposed to tasks
}

// An Executor runs tasks in slots, which are goroutines that consume a shared queue.
// Slots are started on demand and then kept.
type Executor struct {
	settings Settings
	remote   Remote                                         // nil if all functions are in this process
	inner    func(ctx context.Context, r *Run) (any, error) // see SetInnerExecute

	mu       sync.Mutex
	wake     sync.Cond
	queue    []*Run
	head     int      // queue[:head] has been consumed
	requests []func() // see RequestSlot
	idle     int
	slots    int
	limit    int // maximum number of slots
	closed   bool
	running  map[*Run]uint64     // goroutine ID of each run's slot
	actors   map[uint64]wire.Key // actors currently running methods, by goroutine ID
	awaited  int                 // live goroutines, excluding overdue functions
	done     chan struct{}       // closed once closed is set and awaited is 0

	finished, failed atomic.Int64
	held             heldInterrupts
}

// New returns a new Executor. It starts no goroutines.
func New(s Settings) *Executor {
	if s.Runtimes == nil {
		s.Runtimes = Runtimes{GoRuntime()}
	}
	e := &Executor{settings: s, limit: s.Slots, running: make(map[*Run]uint64, s.Slots), done: make(chan struct{})}
	e.wake.L = &e.mu
	return e
}

// Submit queues runs without blocking.
func (e *Executor) Submit(runs []*Run) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.closed {
		return
	}

	if e.head > 0 && len(e.queue)+len(runs) > cap(e.queue) {
		n := copy(e.queue, e.queue[e.head:])
		clear(e.queue[n:])
		e.queue = e.queue[:n]
		e.head = 0
	}

	e.queue = append(e.queue, runs...)
	e.wakeSlotsLocked()
}

// waitingLocked returns the number of runs and requests that are waiting for a slot.
func (e *Executor) waitingLocked() int { return len(e.queue) - e.head + len(e.requests) }

// wakeSlotsLocked wakes or starts as many slots as are needed and allowed.
func (e *Executor) wakeSlotsLocked() {
	waiting := e.waitingLocked()
	for range min(e.idle, waiting) {
		e.wake.Signal()
	}

	for n := waiting - e.idle; n > 0 && e.slots < e.limit; n-- {
		e.slots++
		e.goLocked(e.runSlot)
	}
}

// runSlot runs tasks until the slot count exceeds the limit or the executor is closed.
func (e *Executor) runSlot() {
	var last *Run
	id, labels := labelGoroutine()
	returned := false
	defer func() {
		if !returned { // the task's function called runtime.Goexit
			e.replaceSlot(last)
		}
	}()

	for {
		previous := last
		last = nil // an idle slot must not keep values reachable

		r := e.next(previous, id)
		if r == nil {
			returned = true
			return
		}

		last = r
		r.labels = labels

		if r.remote == nil {
			r.Execute()
		} else {
			e.remote.RunInSlot(r)
		}
	}
}

// next waits for a run, or returns nil if the slot should exit. The arguments are the
// slot's previous run and its goroutine ID.
func (e *Executor) next(last *Run, id uint64) *Run {
	e.mu.Lock()
	defer e.mu.Unlock()

	if last != nil && !last.outlivesSlot {
		delete(e.running, last)
	}

	for {
		if e.closed || e.slots > e.limit {
			e.slots--
			return nil
		}

		if len(e.requests) > 0 {
			e.serveRequestLocked()
			continue
		}

		if e.head < len(e.queue) {
			r := e.queue[e.head]
			e.queue[e.head] = nil
			e.head++
			if e.head == len(e.queue) {
				e.queue = e.queue[:0]
				e.head = 0
			}

			e.running[r] = id
			return r
		}

		e.idle++
		e.wake.Wait()
		e.idle--
	}
}

// Forget removes finished runs from the running set. A slot does this automatically for
// the run that it dequeued.
func (e *Executor) Forget(runs ...*Run) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range runs {
		delete(e.running, r)
	}
}

// replaceSlot starts a new slot after r's function terminated the previous slot's goroutine.
func (e *Executor) replaceSlot(r *Run) {
	e.mu.Lock()
	delete(e.running, r)
	if !e.closed && e.slots <= e.limit {
		e.goLocked(e.runSlot)
	} else {
		e.slots--
	}
	e.mu.Unlock()

	r.FinishGoexit()
}

// Go runs f in a goroutine that occupies no slot and that Close waits for. If the
// executor is closed, Go returns false without running f.
func (e *Executor) Go(f func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.closed {
		return false
	}
	e.goLocked(f)
	return true
}

// goLocked runs f in a goroutine that Close waits for.
func (e *Executor) goLocked(f func()) {
	e.awaited++
	go func() {
		defer e.addAwaited(-1)
		f()
	}()
}

// addAwaited adds n to the number of goroutines that Close waits for.
func (e *Executor) addAwaited(n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.awaited += n
	e.signalDoneLocked()
}

// signalDoneLocked closes e.ended once the executor is closed and its last goroutine has exited.
func (e *Executor) signalDoneLocked() {
	if !e.closed || e.awaited > 0 {
		return
	}

	select {
	case <-e.done: // already closed before an overdue function returned
	default:
		close(e.done)
	}
}

// addSlot raises the slot limit to compensate for a task that has seceded.
func (e *Executor) addSlot() {
	e.mu.Lock()
	defer e.mu.Unlock()

	e.limit++
	if e.waitingLocked() > 0 && e.slots < e.limit && !e.closed {
		e.slots++
		e.goLocked(e.runSlot)
	}
}

func (e *Executor) removeSlot() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.limit--
	e.wake.Signal()
}

// Durations returns the elapsed seconds of each running task by key, encoded for a
// heartbeat. Overdue functions are excluded because their tasks may already be running
// again.
func (e *Executor) Durations(now time.Time) wire.Opaque {
	e.mu.Lock()
	defer e.mu.Unlock()

	var entries []byte
	n := uint32(0)
	for r := range e.running {
		if r.overdueSince.Load() > 0 {
			continue
		}

		seconds := 0.0
		if started := r.startedAt.Load(); started > 0 {
			seconds = float64(now.UnixNano()-started) / 1e9
		}

		entries = append(entries, r.key...)
		entries = msgp.AppendFloat64(entries, seconds)
		n++
	}

	return wire.Opaque{Raw: append(msgp.AppendMapHeader(nil, n), entries...)}
}

// Counts returns the total number of completed runs and how many of them failed.
func (e *Executor) Counts() (finished, failed int64) { return e.finished.Load(), e.failed.Load() }

// goroutines returns the goroutine ID of each running task.
func (e *Executor) goroutines() map[*Run]uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return maps.Clone(e.running)
}

func (e *Executor) isClosed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.closed
}

// Close discards the queue and cancels running tasks with err. It returns immediately
// with a channel that is closed when the last goroutine exits. A function that ignores
// its context can delay this indefinitely unless its task has a timeout.
func (e *Executor) Close(err error) <-chan struct{} {
	e.mu.Lock()
	e.closed = true
	e.queue = nil
	e.head = 0
	e.requests = nil

	running := make([]*Run, 0, len(e.running))
	for r := range e.running {
		running = append(running, r)
	}

	e.wake.Broadcast()
	e.signalDoneLocked()
	e.mu.Unlock()

	if e.remote != nil {
		e.remote.Close()
	}

	for _, r := range running {
		r.Cancel(err)
	}
	return e.done
}

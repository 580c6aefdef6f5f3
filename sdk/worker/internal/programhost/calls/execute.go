package calls

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A worker class's Execute receives one task at a time and decides whether and when to
// call its function through Task.Run. Calling Execute sequentially would cost one message
// per function, so it is instead called concurrently for all tasks in a group, one
// goroutine each. Task.Run only queues the function and blocks. Once every Execute has
// either reached Task.Run or returned, the slot sends the queued functions together and
// delivers each result to the waiting Task.Run.

// maxCallDelay is how long the first functions in a group wait for the rest.
const maxCallDelay = 200 * time.Microsecond

// maxHoldTime is how long a running function may hold up the rest of its group.
const maxHoldTime = 100 * time.Millisecond

// An execution is a single call to Execute.
type execution struct {
	calling sync.Mutex     // held while Execute is calling the function
	results []*exec.Result // results given to Execute; freed unless it returns them
	group   *executions    // nil if not part of a group
	invoked bool           // Task.Run was reached; further calls are sent individually
	done    chan struct{}
	outcome outcome // outcome of the latest function call

	// deferred is set if the program host did not call the function and left it to a
	// later run of the task. The result of this Execute call is then ignored.
	deferred bool
}

// executions coordinates concurrent Execute calls for a group of short tasks from one program.
type executions struct {
	wake chan struct{} // signaled when the slot has work to do
	post func([]state.Event)

	mu        sync.Mutex
	preparing int           // calls that have neither reached Task.Run nor returned
	open      int           // calls that have not returned
	waiting   []*call       // functions for the slot to send
	events    []state.Event // results not yet posted
	flushNow  bool          // some calls are slow, so stop waiting for them
	blocked   bool          // a long function occupied the slot, so nothing waits for the slot anymore
}

// execute calls Execute for each run in a group and waits for all calls to return.
func (s *Sender) execute(runs []*exec.Run) {
	if len(runs) == 1 {
		callOf(runs[0]).execution = &execution{}
		runs[0].Execute()
		return
	}

	g := &executions{wake: make(chan struct{}, 1), post: s.executor.Post, preparing: len(runs), open: len(runs)}
	g.waiting = make([]*call, 0, len(runs))
	g.events = make([]state.Event, 0, len(runs))

	for _, r := range runs {
		c := callOf(r)
		c.execution = &execution{group: g}
		select {
		case s.executions <- c:
		default: // all goroutines are busy
			s.executor.GoFromSlot(func() { s.callExecute(c) })
		}
	}

	s.sendFor(g)
	s.executor.Forget(runs...)
}

// callExecute calls Execute for c and then for further calls. Reusing the goroutine
// avoids growing a new stack for each task.
func (s *Sender) callExecute(c *call) {
	responded := make(chan struct{}, 1)
	for {
		c.execution.done = responded
		c.execution.group.execute(c)
		select {
		case c = <-s.executions:
		case <-s.ctx.Done():
			return
		}
	}
}

// sendFor sends a group's functions and posts its results until every Execute call has returned.
func (s *Sender) sendFor(g *executions) {
	delay := maxCallDelay + s.settings.ExecuteLatency
	timer := time.NewTimer(delay)
	defer timer.Stop()

	for {
		functions, events, finished := g.next()
		s.executor.Post(events)

		switch {
		case len(functions) > 0:
			s.sendFunctions(g, functions)
			continue
		case finished:
			return
		}

		timer.Reset(delay)
		select {
		case <-g.wake:
		case <-timer.C:
			g.mu.Lock()
			g.flushNow = true
			g.mu.Unlock()
		}
	}
}

// sendFunctions occupies the slot until the functions have run. One of them may be long, or may even
// wait for another task of the group.
func (s *Sender) sendFunctions(g *executions, functions []*call) {
	released := make(chan struct{})
	timer := time.AfterFunc(maxHoldTime, func() {
		defer close(released)
		g.release()
	})

	s.send(functions[0].run.Context(), functions, g.deliver)
	if !timer.Stop() {
		<-released
	}
}

// release posts the buffered events, and gives the unsent functions back to the worker.
func (g *executions) release() {
	g.mu.Lock()
	g.blocked = true
	functions, events := g.waiting, g.events
	g.waiting = nil
	g.events = nil
	g.mu.Unlock()

	g.post(events)
	for _, c := range functions {
		g.deliver([]outcome{{call: c, notStarted: true}})
	}
}

// next returns the work that is ready for the slot.
func (g *executions) next() (functions []*call, events []state.Event, finished bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.preparing == 0 || g.flushNow {
		functions = g.waiting
		g.waiting = nil
	}
	if g.open == 0 || g.flushNow {
		events = g.events
		g.events = nil
	}
	return functions, events, g.open == 0
}

// changedLocked wakes the slot if it has work to do.
func (g *executions) changedLocked() {
	readyToSend := g.preparing <= 0 && len(g.waiting) > 0
	if !g.flushNow && g.open > 0 && !readyToSend {
		return
	}

	select {
	case g.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// execute calls Execute for one task.
func (g *executions) execute(c *call) {
	returned := false
	defer func() {
		if !returned { // Execute called runtime.Goexit
			c.run.FinishGoexit()
		}

		g.mu.Lock()
		defer g.mu.Unlock()

		g.open--
		if !c.execution.invoked {
			g.preparing--
		}
		g.changedLocked()
	}()

	c.run.Execute()
	returned = true
}

// call queues c and waits for the program host to run it. It returns false if this
// Execute has already called the function once.
func (g *executions) call(c *call) bool {
	x := c.execution

	g.mu.Lock()
	if x.invoked {
		g.mu.Unlock()
		return false
	}

	x.invoked = true
	g.preparing--
	g.waiting = append(g.waiting, c)
	g.changedLocked()
	blocked := g.blocked
	g.mu.Unlock()

	if blocked {
		g.release()
	}

	<-x.done
	return true
}

// deliver delivers outcomes to the waiting calls.
func (g *executions) deliver(outcomes []outcome) {
	for i := range outcomes {
		o := &outcomes[i]
		x := o.call.execution
		if o.notStarted {
			o.err = exec.ErrCalledLater
			x.deferred = true
			g.add(o.call.run.GivenBack())
		}

		x.outcome = *o
		x.done <- struct{}{}
	}
}

// add buffers an event until the other calls return or prove slow.
func (g *executions) add(event state.Event) {
	g.mu.Lock()
	g.events = append(g.events, event)
	blocked := g.blocked
	g.mu.Unlock()

	if blocked {
		g.release()
	}
}

// Invoke implements exec.RemoteCall. It backs Task.Run, and cancels the function when ctx
// is done.
func (c *call) Invoke(ctx context.Context) (*exec.Result, error) {
	execution := c.execution

	execution.calling.Lock() // Execute may call the function repeatedly, but not concurrently
	defer execution.calling.Unlock()

	if execution.deferred { // the task's next run will call the function
		return nil, exec.ErrCalledLater
	}

	c.reset()
	c.assigned = exec.AssignedFrom(ctx)

	if ctx != c.run.Context() {
		stop := context.AfterFunc(ctx, func() { c.Cancel(ctx.Err()) })
		defer stop()
	}

	sentWithGroup := execution.group != nil && execution.group.call(c)
	if !sentWithGroup {
		// Send the call by itself, until a program host starts it.
		for {
			c.sender.send(ctx, []*call{c}, func(outcomes []outcome) { execution.outcome = outcomes[0] })
			if !execution.outcome.notStarted {
				break
			}
		}
	}

	if err := execution.outcome.err; err != nil {
		if f, ok := errors.AsType[*functionError](err); ok && f.ctxErr == nil {
			f.ctxErr = ctx.Err()
		}
		return nil, err
	}

	result := execution.outcome.result
	execution.results = append(execution.results, &result)
	return &result, nil
}

// Finish implements exec.RemoteCall.
func (c *call) Finish(start, stop float64, value any, err error) {
	execution := c.execution
	c.forgetSeceded()

	if execution.deferred {
		c.run.ReleaseInputs()
		return
	}

	if o := &execution.outcome; o.stop > 0 { // exclude the time spent waiting for the rest of the group
		start, stop = seconds(o.start), seconds(o.stop)
	}

	done := c.run.Complete(start, stop, value, err)
	for _, result := range execution.results {
		if v, ok := result.Data.(values.Hosted); ok && (err != nil || value != any(result)) {
			v.Release()
		}
	}

	switch {
	case done == nil:
	case execution.group != nil:
		execution.group.add(done)
	default:
		c.sender.executor.Post([]state.Event{done})
	}
}

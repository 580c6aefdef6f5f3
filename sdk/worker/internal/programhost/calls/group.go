package calls

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/state"
)

// maxCallDelay is how long the first functions in a group wait for the rest.
const maxCallDelay = 200 * time.Microsecond

// executions coordinates concurrent Execute calls for a group of short tasks from one program.
//
// One slot at a time attends the group: it waits for functions and sends them. If that takes
// long, the group asks for another slot. Slots take any function of the group that is ready,
// and do not start other tasks while an Execute may still need them. Otherwise a slot could wait
// in one Execute for a license that another holds, while that one waits for the slot.
type executions struct {
	sender *Sender
	wake   chan struct{} // signaled when the attending slot has work to do

	mu        sync.Mutex
	preparing int     // calls that have neither reached Task.Run nor returned
	open      int     // calls that have not returned
	sending   int     // slots that are busy with functions
	waiting   []*call // functions for a slot to send
	finished  finishedRuns
	attended  bool
	requested bool // a slot has been requested and has not arrived
	flushNow  bool // some calls are slow, so stop waiting for them
	split     bool // a function was slow, seceded or crashed, so the rest are sent individually
}

// finishedRuns holds the runs whose results are not yet posted.
type finishedRuns struct {
	runs   []*exec.Run
	events []state.Event
}

func (f finishedRuns) post(e *exec.Executor) {
	if len(f.runs) > 0 {
		e.Forget(f.runs...)
		e.Post(f.events)
	}
}

// A step tells the attending slot what to do next.
type step struct {
	finished  finishedRuns
	functions []*call
	leave     bool
	patient   bool // there is no need to limit the wait
}

// attend sends the group's functions and posts its results until the slot is no longer
// needed. The caller must have set g.attended.
func (g *executions) attend() {
	delay := maxCallDelay + g.sender.settings.ExecuteLatency
	timer := time.NewTimer(delay)
	defer timer.Stop()

	for {
		next := g.next()
		next.finished.post(g.sender.executor)

		switch {
		case len(next.functions) > 0:
			seceded := g.send(next.functions)
			if !g.resume(seceded) {
				return
			}
		case next.leave:
			return
		case next.patient:
			<-g.wake
		default:
			timer.Reset(delay)
			g.await(timer)
		}
	}
}

func (g *executions) await(timer *time.Timer) {
	select {
	case <-g.wake:
	case <-timer.C:
		g.mu.Lock()
		g.flushNow = true
		g.mu.Unlock()
	}
}

func (g *executions) next() step {
	g.mu.Lock()
	defer g.mu.Unlock()

	next := step{patient: g.flushNow, leave: len(g.waiting) == 0 && g.open <= g.sending}
	if next.leave || g.flushNow {
		next.finished = g.takeFinishedLocked()
	}

	switch {
	case next.leave:
		g.attended = false
	case len(g.waiting) > 0 && (g.preparing == 0 || g.flushNow):
		n := len(g.waiting)
		if g.split {
			n = 1
		}
		next.functions = g.waiting[:n:n]
		g.waiting = g.waiting[n:]

		g.attended = false
		g.sending++
		g.changedLocked()
	}
	return next
}

func (g *executions) takeFinishedLocked() finishedRuns {
	finished := g.finished
	g.finished = finishedRuns{}
	return finished
}

// send occupies the slot until the functions have run or come back. It reports whether one of
// them finished without rejoining, in which case another slot has replaced this one.
func (g *executions) send(functions []*call) (seceded bool) {
	stop := whenSlow(func() {
		g.sender.executor.GiveBackWaiting()
		g.splitUp()
	})

	var returned chan struct{}
	functions[0].run.SetStart(time.Now().UnixNano())
	g.sender.send(functions[0].execution.ctx, functions, func(outcomes []outcome) {
		for i := range outcomes {
			if c := outcomes[i].call; c.run.HasSeceded() {
				returned = make(chan struct{})
				c.execution.returned = returned
			}
		}
		g.deliver(outcomes)
	})
	stop()

	if returned == nil {
		return false
	}
	<-returned // only then does the executor know that it has a slot too many
	return true
}

// resume is called by a slot after send. It reports whether that slot attends the group again.
func (g *executions) resume(seceded bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.sending--
	if seceded || g.attended {
		g.changedLocked()
		return false
	}

	g.attended = true
	return true
}

// splitUp keeps the rest of the group from waiting for a function that may run for long.
func (g *executions) splitUp() {
	g.mu.Lock()
	g.split = true
	g.flushNow = true
	finished := g.takeFinishedLocked()
	g.changedLocked()
	g.mu.Unlock()

	finished.post(g.sender.executor)
}

// changedLocked wakes or requests a slot if there is work for one.
func (g *executions) changedLocked() {
	if !g.attended {
		if (g.split && g.open > g.sending) || (g.sending == 0 && len(g.waiting) > 0) {
			g.requestSlotLocked()
		}
		return
	}

	readyToSend := g.preparing == 0 && len(g.waiting) > 0
	if !g.flushNow && g.open > g.sending && !readyToSend {
		return
	}

	select {
	case g.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

func (g *executions) requestSlotLocked() {
	if !g.requested && !g.attended {
		g.requested = true
		g.sender.executor.RequestSlot(g.join)
	}
}

// join runs in a slot that the group requested.
func (g *executions) join() {
	g.mu.Lock()
	needed := !g.attended
	g.attended = true
	g.requested = false
	g.mu.Unlock()

	if needed {
		g.attend()
	}
}

// execute calls Execute for one task.
func (g *executions) execute(c *call) {
	returned := false
	defer func() {
		if !returned { // Execute called runtime.Goexit
			c.run.FinishGoexit()
		}
		g.finish(c)
	}()

	c.run.Execute()
	returned = true
}

// finish buffers the result of a task until the other calls return or prove slow.
func (g *executions) finish(c *call) {
	x := c.execution

	g.mu.Lock()
	g.open--
	if !x.invoked {
		x.invoked = true
		g.preparing--
	}

	g.finished.runs = append(g.finished.runs, &c.run)
	if x.result != nil {
		g.finished.events = append(g.finished.events, x.result)
	}

	var finished finishedRuns
	if g.split {
		finished = g.takeFinishedLocked()
	}
	g.changedLocked()
	g.mu.Unlock()

	finished.post(g.sender.executor)
	if x.returned != nil {
		close(x.returned)
	}
}

// call queues c and waits until a program host has run it or it is cancelled.
func (g *executions) call(ctx context.Context, c *call) {
	x := c.execution
	x.ctx = ctx

	g.mu.Lock()
	if !x.invoked {
		x.invoked = true
		g.preparing--
	}
	g.waiting = append(g.waiting, c)
	g.changedLocked()
	g.mu.Unlock()

	select {
	case <-x.done:
		return
	case <-ctx.Done():
	case <-c.run.Context().Done():
	}

	if g.withdraw(c) {
		x.outcome = outcome{call: c, err: c.contextError()}
	} else {
		<-x.done
	}
}

// withdraw removes c from the waiting functions, and reports whether it was among them.
func (g *executions) withdraw(c *call) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	i := slices.Index(g.waiting, c)
	if i >= 0 {
		g.waiting = slices.Delete(g.waiting, i, i+1)
	}
	return i >= 0
}

// deliver passes outcomes to the waiting calls, and queues the unstarted functions again.
func (g *executions) deliver(outcomes []outcome) {
	var unstarted []*call
	failed := false

	for i := range outcomes {
		o := &outcomes[i]
		if o.notStarted && o.call.execution.returned == nil {
			unstarted = append(unstarted, o.call)
			failed = failed || o.err != nil
			continue
		}

		o.call.execution.outcome = *o
		o.call.execution.done <- struct{}{}
	}

	if failed { // find out which function crashes its program
		g.splitUp()
	}
	if len(unstarted) > 0 {
		g.requeue(unstarted)
	}
}

func (g *executions) requeue(calls []*call) {
	g.mu.Lock()
	defer g.mu.Unlock()

	var again []*call
	for _, c := range calls {
		c.returned()

		if err := c.contextError(); err != nil { // it may have tried to withdraw already
			c.execution.outcome = outcome{call: c, err: err}
			c.execution.done <- struct{}{}
			continue
		}
		again = append(again, c)
	}

	g.waiting = append(again, g.waiting...)
	g.changedLocked()
	g.requestSlotLocked()
}

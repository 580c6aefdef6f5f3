package calls

import (
	"cmp"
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
// delivers each result to the waiting Task.Run. Execute does not notice if the program host
// returns a function unstarted: it waits in its group for the next free slot.

// An execution is a single call to Execute.
type execution struct {
	calling sync.Mutex     // held while Execute is calling the function
	results []*exec.Result // results given to Execute; freed unless it returns them
	outcome outcome        // outcome of the latest function call

	// The remaining fields are zero unless the task is part of a group.
	group   *executions
	invoked bool            // no longer counted in group.preparing
	ctx     context.Context // of the latest Task.Run
	done    chan struct{}   // signaled when outcome is set
	result  *state.Done

	// returned is closed when Execute returns. It is set only if the function finished
	// without rejoining. The task then has a slot to itself for further calls.
	returned chan struct{}
}

// execute calls Execute for each run in a group, and returns when the slot is no longer needed.
func (s *Sender) execute(runs []*exec.Run) {
	if len(runs) == 1 {
		stop := whenSlow(s.executor.GiveBackWaiting)
		defer stop()

		callOf(runs[0]).execution = &execution{}
		runs[0].Execute()
		return
	}

	g := &executions{sender: s, wake: make(chan struct{}, 1), preparing: len(runs), open: len(runs), attended: true}
	g.waiting = make([]*call, 0, len(runs))
	g.finished.runs = make([]*exec.Run, 0, len(runs))
	g.finished.events = make([]state.Event, 0, len(runs))
	runs[0].OutliveSlot()

	for _, r := range runs {
		c := callOf(r)
		c.execution = &execution{group: g}
		select {
		case s.executions <- c:
		default: // all goroutines are busy
			s.executor.GoFromSlot(func() { s.callExecute(c) })
		}
	}

	g.attend()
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

// contextError returns the reason why the latest Task.Run of a task in a group is cancelled, or nil.
func (c *call) contextError() error { return cmp.Or(c.execution.ctx.Err(), c.run.Context().Err()) }

// Invoke implements exec.RemoteCall. It backs Task.Run, and cancels the function when ctx
// is done.
func (c *call) Invoke(ctx context.Context) (*exec.Result, error) {
	execution := c.execution

	execution.calling.Lock() // Execute may call the function repeatedly, but not concurrently
	defer execution.calling.Unlock()

	c.forgetSeceded()
	c.reset()
	c.assigned = exec.AssignedFrom(ctx)

	if ctx != c.run.Context() {
		stop := context.AfterFunc(ctx, func() { c.Cancel(ctx.Err()) })
		defer stop()
	}

	for {
		if execution.group != nil && execution.returned == nil {
			execution.group.call(ctx, c)
		} else {
			c.sender.send(ctx, []*call{c}, func(outcomes []outcome) { execution.outcome = outcomes[0] })
		}

		if !execution.outcome.notStarted {
			break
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

	if o := &execution.outcome; o.stop > 0 { // exclude the time spent waiting for the rest of the group
		start, stop = seconds(o.start), seconds(o.stop)
	}
	c.sender.short.add(c.prefix(), time.Duration((stop-start)*float64(time.Second)))

	done := c.run.Complete(start, stop, value, err)
	for _, result := range execution.results {
		if v, ok := result.Data.(values.Hosted); ok && (err != nil || value != any(result)) {
			v.Release()
		}
	}

	switch {
	case done == nil:
	case execution.group != nil:
		execution.result = done
	default:
		c.sender.executor.Post([]state.Event{done})
	}
}

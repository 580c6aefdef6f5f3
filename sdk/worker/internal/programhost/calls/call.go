package calls

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/state"
)

// A call is a run of a task whose function is in a program host.
type call struct {
	run    exec.Run
	sender *Sender

	mu         sync.Mutex
	connection Connection // nil until the run is sent
	id         uint64     // run ID in the program host
	cancelled  string     // cancellation cause, or "" if not cancelled
	startErr   error      // set if StartHost failed, until borrow returns it

	secedeState *secedeState      // nil unless the function has seceded
	execution   *execution        // nil unless the worker class has an Execute
	keyPrefix   string            // cached by prefix
	assigned    map[string]string // values from the worker class; see exec.WithAssigned
}

func callOf(r *exec.Run) *call { return r.Remote().(*call) }

// Cancel implements exec.RemoteCall.
func (c *call) Cancel(err error) {
	cause := programhost.CauseCancelled
	if errors.Is(err, context.DeadlineExceeded) {
		cause = programhost.CauseTimeout
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.cancelled != "" {
		return
	}

	c.cancelled = cause
	if c.connection != nil {
		c.connection.Cancel(c.id, cause)
	}
}

// Kill implements exec.RemoteCall.
func (c *call) Kill() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.connection == nil {
		return false
	}
	cause := fmt.Errorf("task %s was still running long after its timeout of %v s", c.run.Key(), c.run.Message().Timeout)
	return c.connection.Kill(cause)
}

// returned records that the program host has finished with the call.
func (c *call) returned() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.connection = nil
}

// begin binds the call to a connection. It returns false if the run has already been cancelled.
func (c *call) begin(conn Connection) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.cancelled != "" {
		return false
	}

	c.connection = conn
	c.id = conn.NewID()
	return true
}

// reset prepares c for another call to the function.
func (c *call) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.connection = nil
	c.id = 0
	c.cancelled = ""
}

func (c *call) isCancelled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cancelled != ""
}

// nearest returns the largest input held by a program host, or nil if there is none.
func (c *call) nearest() (largest *parent.Value) {
	for i := range c.run.NumInputs() {
		if v, ok := c.run.StoredInput(i).(*parent.Value); ok && (largest == nil || v.Nbytes > largest.Nbytes) {
			largest = v
		}
	}
	return largest
}

// call runs tasks of one program in the current slot. It is used when the worker class
// has no Execute.
func (s *Sender) call(runs []*exec.Run) {
	calls := make([]*call, 0, len(runs))
	for _, r := range runs {
		if r.Begin() { // otherwise it was revoked
			calls = append(calls, callOf(r))
		}
	}
	if len(calls) == 0 {
		return
	}

	calls[0].run.SetStart(time.Now().UnixNano())
	s.send(calls[0].run.Context(), calls, s.finish)
}

// finish reports outcomes to the state machine. Other calls in the same group may still
// be running.
func (s *Sender) finish(outcomes []outcome) {
	finished := make([]*exec.Run, len(outcomes))
	for i := range outcomes {
		finished[i] = &outcomes[i].call.run
	}
	s.executor.Forget(finished...)

	events := make([]state.Event, 0, len(outcomes))
	for i := range outcomes {
		if event := outcomes[i].event(); event != nil {
			events = append(events, event)
		}
	}
	s.executor.Post(events)
}

// event returns the event to post to the state machine, or nil if there is none.
func (o *outcome) event() state.Event {
	r := &o.call.run
	o.call.forgetSeceded()

	if o.notStarted {
		r.ReleaseInputs()
		return r.GivenBack()
	}

	var value any
	if o.err == nil {
		value = &o.result
	}

	if done := r.Complete(seconds(o.start), seconds(o.stop), value, o.err); done != nil {
		return done
	}
	return nil
}

func seconds(nanoseconds int64) float64 { return float64(nanoseconds) / 1e9 }

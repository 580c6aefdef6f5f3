package calls

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/values"
	"github.com/gdask/gdask/sdk/worker/state"
)

// outcome is the result of a call. The result field is valid if err is nil and notStarted
// is false.
type outcome struct {
	call        *call
	result      exec.Result
	err         error
	notStarted  bool  // the program host returned the call unstarted
	start, stop int64 // Unix nanoseconds
}

// A sentGroup is a group of calls sent to a program host in one message.
type sentGroup struct {
	sender     *Sender
	connection Connection
	sent       []*call
	calls      []*call // calls in sent with no final result yet, in execution order
	messages   []programhost.Run
	outcomes   []outcome // outcomes since the last report
	report     func([]outcome)
	sentAt     time.Time
}

// sentGroups pools groups, whose slices would otherwise account for most of the garbage
// from short calls.
var sentGroups = sync.Pool{New: func() any { return &sentGroup{} }}

// recycle clears g's slices so that they retain no values, and returns g to the pool.
func (g *sentGroup) recycle() {
	clear(g.sent[:cap(g.sent)])
	clear(g.messages[:cap(g.messages)])
	clear(g.outcomes[:cap(g.outcomes)])
	*g = sentGroup{sent: g.sent[:0], messages: g.messages[:0], outcomes: g.outcomes[:0]}
	sentGroups.Put(g)
}

// send runs calls sequentially in a program host. It passes outcomes to report as they
// become known, exactly once per call. The context bounds only the wait for a connection.
func (s *Sender) send(ctx context.Context, calls []*call, report func([]outcome)) {
	g := sentGroups.Get().(*sentGroup)
	defer g.recycle()

	g.sender = s
	g.report = report
	for _, c := range calls {
		c.run.PauseTimeLimit()
	}

	var err error
	g.connection, err = calls[0].borrow(ctx)
	for _, c := range calls {
		c.run.ResumeTimeLimit()
	}
	if err != nil {
		g.fail(calls, err)
		return
	}
	defer g.connection.Return()

	if err := g.moveInputs(calls); err != nil {
		g.fail(calls, err)
		return
	}

	for _, c := range calls {
		g.add(c)
	}
	g.flush()

	g.calls = g.sent
	if len(g.calls) == 0 {
		return
	}

	g.sentAt = time.Now()
	g.awaitFirst()
	if err := g.connection.Run(g.messages, g.handle); err != nil {
		g.fail(g.calls, err)
	}
}

// moveInputs moves the inputs of Dask tasks to their process, all in one message.
func (g *sentGroup) moveInputs(calls []*call) error {
	mover, ok := g.connection.(MovingConnection)
	if !ok || calls[0].run.Runtime() != exec.RuntimePython {
		return nil
	}

	var moves []parent.Move
	for _, c := range calls {
		c.run.EachMovableInput(func(key wire.Key, v *values.Movable) {
			moves = append(moves, parent.Move{Key: key, Value: v})
		})
	}
	return mover.Move(moves)
}

// fail completes calls that the program host could not run. The first call is blamed and
// the rest are retried. If the program host died with several calls outstanding, any of
// them may have been running, since short ones may have finished unreported. In that case
// all are retried, one per message.
func (g *sentGroup) fail(calls []*call, err error) {
	culpritUnknown := len(calls) > 1 && exec.DeathOf(err) != nil
	if culpritUnknown {
		g.sender.sendAlone(calls[0].run.Message().Program)
	}

	now := time.Now().UnixNano()
	for i, c := range calls {
		notStarted := i > 0 || culpritUnknown || errors.Is(err, parent.ErrNotStarted)
		g.outcomes = append(g.outcomes, outcome{call: c, err: err, notStarted: notStarted, start: now, stop: now})
	}
	g.flush()
}

func (g *sentGroup) flush() {
	if len(g.outcomes) > 0 {
		g.report(g.outcomes)
		g.outcomes = g.outcomes[:0]
	}
}

// add appends the message for c, unless c is cancelled or one of its inputs is unavailable.
func (g *sentGroup) add(c *call) {
	err := c.run.Context().Err()
	if err == nil && !c.begin(g.connection) {
		err = context.Canceled
	}

	if err == nil {
		var m programhost.Run
		m, err = c.message()
		if err == nil {
			g.sent = append(g.sent, c)
			g.messages = append(g.messages, m)
			return
		}
	}

	now := time.Now().UnixNano()
	g.outcomes = append(g.outcomes, outcome{call: c, err: err, start: now, stop: now})
}

// message builds the program host message for c.
func (c *call) message() (m programhost.Run, err error) {
	msg := c.run.Message()
	m = programhost.Run{
		ID:          c.id,
		Key:         c.run.Key(),
		Call:        msg.RunSpec,
		Timeout:     msg.Timeout,
		Priority:    msg.Priority,
		Annotations: msg.Annotations,
		Modules:     msg.Modules,
		Actor:       msg.Actor,
		Assigned:    c.assigned,
	}

	if c.sender.sendsOrigins && msg.Runtime == exec.RuntimePython {
		m.Origin = OriginOf(&c.run)
	}

	if call, ok := m.Call.Ref.(*task.Call); ok {
		if m.Call, err = call.Encode(); err != nil {
			return m, err
		}
	}

	if c.run.NumInputs() == 0 {
		return m, nil
	}

	m.Inputs = make([]programhost.Input, c.run.NumInputs())
	for i := range m.Inputs {
		err := c.run.EncodeInput(i, func(key wire.Key, value any) (err error) {
			m.Inputs[i], err = c.connection.Input(key, value)
			return err
		})
		if err != nil {
			return m, err
		}
	}

	return m, nil
}

// handle processes one message from the program host.
func (g *sentGroup) handle(results []programhost.Result) {
	lastStop := int64(0)
	for i := range results {
		result := &results[i]
		index := slices.IndexFunc(g.calls, func(c *call) bool { return c.id == result.Run }) // usually 0
		if index < 0 {
			continue // ignore results for unknown runs
		}

		c := g.calls[index]
		if result.Outcome == programhost.Seceded {
			c.secede()
			continue
		}

		if index == 0 {
			g.calls = g.calls[1:]
		} else {
			g.calls = slices.Delete(g.calls, index, index+1)
		}

		g.outcomes = append(g.outcomes, g.outcomeOf(c, result))
		if c.run.Message().Timeout > 0 {
			c.returned()
			g.checkTime(&g.outcomes[len(g.outcomes)-1])
		}
		lastStop = max(lastStop, result.Stop)
	}

	if len(g.calls) > 0 && lastStop > 0 {
		g.calls[0].run.SetStart(lastStop) // the next call has started
		g.awaitFirst()
	}
	g.flush()
}

// awaitFirst enforces the timeout, if any, of the function that is now running.
func (g *sentGroup) awaitFirst() {
	if r := &g.calls[0].run; r.Message().Timeout > 0 && !g.connection.IsStarting() {
		r.AwaitProgramHost()
	}
}

func (g *sentGroup) outcomeOf(c *call, result *programhost.Result) outcome {
	o := outcome{call: c, start: result.Start, stop: result.Stop}
	switch result.Outcome {
	case "":
		o.result = exec.Result{
			Data:    g.connection.Stored(result),
			Type:    result.Type,
			Nbytes:  result.Nbytes,
			Run:     &c.run,
			Pickled: result.Pickled,
		}

		if !result.Class.IsZero() {
			o.result.Python = &state.PythonReport{Class: result.Class, Thread: result.Thread, Metadata: result.Metadata}
		}
	case programhost.Reschedule:
		o.err = task.ErrReschedule
	case programhost.NotBegun, programhost.NotReceived:
		o.notStarted = !c.isCancelled()
		if !o.notStarted {
			o.err = context.Canceled
		} else if c.run.Runtime() == exec.RuntimePython {
			c.run.ResetTimeLimit() // another task had its thread or the GIL
		}
	default:
		o.err = &functionError{failure: result.Failure, ctxErr: c.run.Context().Err()}
	}

	return o
}

// checkTime converts a late result into a timeout. Program hosts normally do this
// themselves, but some cannot interrupt their functions. Both processes' clocks must
// agree that the call was late, in case the program host's clock was adjusted.
func (g *sentGroup) checkTime(o *outcome) {
	limit := time.Duration(o.call.run.Message().Timeout*float64(time.Second)) + o.call.run.Suspended()
	if o.notStarted || time.Duration(o.stop-o.start) < limit || time.Since(g.sentAt) < limit {
		return
	}

	if v, ok := o.result.Data.(values.Hosted); ok {
		v.Release()
	}

	o.result = exec.Result{}
	o.err = o.call.run.TimeoutError(o.err)
}

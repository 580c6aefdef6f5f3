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

// outcome is what became of a call. Without an error and notBegun, result has the value.
type outcome struct {
	call        *call
	result      exec.Result
	err         error
	notBegun    bool  // the program host gives it back
	start, stop int64 // in nanoseconds since 1970
}

// sentGroup is a group of calls that a slot sends to their program host in one message.
type sentGroup struct {
	sender     *Sender
	connection Connection
	sent       []*call
	calls      []*call // those of sent without a final result, in the order of the program host
	messages   []programhost.Run
	outcomes   []outcome // since the last report
	report     func([]outcome)
	sentAt     time.Time
}

// sentGroups has those that can be used again: their lists would be most of the garbage of short
// calls.
var sentGroups = sync.Pool{New: func() any { return &sentGroup{} }}

// recycle forgets all values, so that the lists do not keep them in memory.
func (g *sentGroup) recycle() {
	clear(g.sent[:cap(g.sent)])
	clear(g.messages[:cap(g.messages)])
	clear(g.outcomes[:cap(g.outcomes)])
	*g = sentGroup{sent: g.sent[:0], messages: g.messages[:0], outcomes: g.outcomes[:0]}
	sentGroups.Put(g)
}

// send has a program host call functions, one after the other. report gets what became of them, as
// soon as it is known; together the reports have each call once. ctx bounds the wait for a
// connection.
func (s *Sender) send(ctx context.Context, calls []*call, report func([]outcome)) {
	g := sentGroups.Get().(*sentGroup)
	defer g.recycle()
	g.sender, g.report = s, report
	for _, c := range calls {
		c.run.PauseTimeLimit()
	}
	var err error
	g.connection, err = s.settings.Borrow(ctx, calls[0].run.Message().Program, calls[0].nearest())
	for _, c := range calls {
		c.run.ResumeTimeLimit()
	}
	if err != nil {
		g.fail(calls, err)
		return
	}
	defer g.connection.Return()
	for _, c := range calls {
		g.add(c)
	}
	g.flush()
	if g.calls = g.sent; len(g.calls) == 0 {
		return
	}
	g.sentAt = time.Now()
	g.awaitFirst()
	if err := g.connection.Run(g.messages, g.handle); err != nil {
		g.fail(g.calls, err)
	}
}

// fail ends calls that a program host cannot do or has not done. The first one is to blame, and the
// others are made again. When a program host has died with several calls, nobody knows which was
// under way, since short ones may have ended: then all are made again, one in a message.
func (g *sentGroup) fail(calls []*call, err error) {
	unclear := len(calls) > 1 && exec.DeathOf(err) != nil
	if unclear {
		g.sender.sendAlone(calls[0].run.Message().Program)
	}
	now := time.Now().UnixNano()
	for i, c := range calls {
		notBegun := i > 0 || unclear || errors.Is(err, parent.ErrNotBegun)
		g.outcomes = append(g.outcomes, outcome{call: c, err: err, notBegun: notBegun, start: now, stop: now})
	}
	g.flush()
}

func (g *sentGroup) flush() {
	if len(g.outcomes) > 0 {
		g.report(g.outcomes)
		g.outcomes = g.outcomes[:0]
	}
}

// add adds the message for a call, unless it is cancelled or an input cannot be had.
func (g *sentGroup) add(c *call) {
	err := c.run.Context().Err()
	if err == nil && !c.begin(g.connection) {
		err = context.Canceled
	}
	if err == nil {
		var m programhost.Run
		if m, err = c.message(); err == nil {
			g.sent, g.messages = append(g.sent, c), append(g.messages, m)
			return
		}
	}
	now := time.Now().UnixNano()
	g.outcomes = append(g.outcomes, outcome{call: c, err: err, start: now, stop: now})
}

// message is the call as the program host gets it.
func (c *call) message() (m programhost.Run, err error) {
	msg := c.run.Message()
	m = programhost.Run{
		ID: c.id, Key: c.run.Key(), Call: msg.RunSpec, Timeout: msg.Timeout, Priority: msg.Priority,
		Annotations: msg.Annotations, Actor: msg.Actor, Assigned: c.assigned,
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

// handle handles one message of the program host.
func (g *sentGroup) handle(results []programhost.Result) {
	last := int64(0)
	for i := range results {
		result := &results[i]
		at := slices.IndexFunc(g.calls, func(c *call) bool { return c.id == result.Run }) // mostly 0
		if at < 0 {
			continue // the program host speaks of a run that it does not have
		}
		c := g.calls[at]
		if result.Outcome == programhost.Seceded {
			c.secede()
			continue
		}
		if at == 0 {
			g.calls = g.calls[1:]
		} else {
			g.calls = slices.Delete(g.calls, at, at+1)
		}
		g.outcomes = append(g.outcomes, g.outcomeOf(c, result))
		if c.run.Message().Timeout > 0 {
			c.returned()
			g.checkTime(&g.outcomes[len(g.outcomes)-1])
		}
		last = max(last, result.Stop)
	}
	if len(g.calls) > 0 && last > 0 {
		g.calls[0].run.SetStart(last) // the next one has begun
		g.awaitFirst()
	}
	g.flush()
}

// awaitFirst limits the time of the function that runs now, if its task has a timeout.
func (g *sentGroup) awaitFirst() {
	if r := &g.calls[0].run; r.Message().Timeout > 0 && !g.connection.IsStarting() {
		r.AwaitProgramHost()
	}
}

func (g *sentGroup) outcomeOf(c *call, result *programhost.Result) outcome {
	o := outcome{call: c, start: result.Start, stop: result.Stop}
	switch result.Outcome {
	case "":
		o.result = exec.Result{Data: g.connection.Stored(result), Type: result.Type, Nbytes: result.Nbytes, Run: &c.run, Pickled: result.Pickled}
		if !result.Class.IsZero() {
			o.result.Python = &state.PythonReport{Class: result.Class, Thread: result.Thread, Metadata: result.Metadata}
		}
	case programhost.Reschedule:
		o.err = task.ErrReschedule
	case programhost.NotBegun, programhost.NotReceived:
		if o.notBegun = !c.isCancelled(); !o.notBegun {
			o.err = context.Canceled
		}
	default:
		o.err = &functionError{failure: result.Failure, ended: c.run.Context().Err()}
	}
	return o
}

// checkTime makes a timeout of what a function has returned too late. Program hosts see to that
// themselves, but some cannot interrupt their functions. Two clocks must agree, since that of the
// program host may have been set.
func (g *sentGroup) checkTime(o *outcome) {
	limit := time.Duration(o.call.run.Message().Timeout * float64(time.Second))
	if o.notBegun || time.Duration(o.stop-o.start) < limit || time.Since(g.sentAt) < limit {
		return
	}
	if v, ok := o.result.Data.(values.Hosted); ok {
		v.Release()
	}
	o.result, o.err = exec.Result{}, o.call.run.TimeoutError(o.err)
}

package loop

import (
	"errors"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// ErrCallerLeft is returned for a request whose caller has disconnected.
var ErrCallerLeft = errors.New("caller disconnected")

// coordination holds the state of locks, queues, variables and events, and the requests
// waiting on them. It is owned by the loop.
type coordination struct {
	machine       *coord.Machine
	waiting       map[coord.Ticket]chan coord.Answer
	lastTicket    coord.Ticket
	awaitingTasks []taskRequest
	unsynced      int // events whose records are not yet synced
}

// taskRequest is a request that refers to a task the scheduler does not know yet. The
// graph may still be in flight on the client's stream.
type taskRequest struct {
	ticket coord.Ticket
	key    wire.Key
	event  coord.Event
}

func newCoordination(o options.Options) coordination {
	return coordination{machine: coord.New(o.Coord), waiting: map[coord.Ticket]chan coord.Answer{}}
}

// recoverCoordination restores the primitives from the journal. The clients must have been restored.
func (l *Loop) recoverCoordination(s *record.State) {
	l.coordinate(coord.Recover{State: s, Epoch: l.Epoch.Number, Incomplete: l.Incomplete})
}

// WaitingRequests returns the number of requests waiting on coordination primitives or
// data replication.
func (l *Loop) WaitingRequests() int { return len(l.coordination.waiting) + len(l.operations.waiting) }

// CoordinationMachine returns the state machine for locks, queues and other coordination
// primitives.
func (l *Loop) CoordinationMachine() *coord.Machine { return l.coordination.machine }

// coordinate applies an event to the coordination state machine and delivers its outputs.
func (l *Loop) coordinate(e coord.Event) {
	l.coordination.machine.Apply(l.now, e)
	o := l.coordination.machine.Drain()
	for _, w := range o.References {
		switch {
		case w.Key == "":
			l.Apply(state.RemoveClient{ID: w.Client})
		case w.Retained:
			l.Apply(state.ClientDesiresKeys{Client: w.Client, Keys: []wire.Key{w.Key}})
		default:
			l.Apply(state.ClientReleasesKeys{Client: w.Client, Keys: []wire.Key{w.Key}})
		}
	}
	if len(o.Records) > 0 {
		l.Record(o.Records...)
		l.coordination.unsynced++
		l.AfterSync(false, func() { l.coordination.unsynced-- })
	}
	for _, a := range o.Answers {
		a.Unsynced = l.coordination.unsynced > 0
		l.coordination.answer(a)
	}
	for _, n := range o.Log {
		l.Log.Warn("coordination problem", "problem", n)
	}
}

// answer delivers a response. It never blocks, because the channel is buffered and
// receives only one.
func (c *coordination) answer(a coord.Answer) {
	if ch := c.waiting[a.Ticket]; ch != nil {
		delete(c.waiting, a.Ticket)
		ch <- a
	}
}

// submitForKnownTasks applies the deferred requests whose tasks have since arrived.
func (l *Loop) submitForKnownTasks() {
	left := l.coordination.awaitingTasks[:0]
	var known []coord.Event
	for _, r := range l.coordination.awaitingTasks {
		if _, ok := l.Machine.State(r.key); ok {
			known = append(known, r.event)
		} else {
			left = append(left, r)
		}
	}
	clear(l.coordination.awaitingTasks[len(left):])
	l.coordination.awaitingTasks = left
	for _, e := range known {
		l.coordinate(e)
	}
	l.Flush()
}

// CoordinationRequest is a request for a lock, queue or other coordination primitive.
type CoordinationRequest struct {
	Make    func(coord.Caller) coord.Event // builds the state machine event
	Key     wire.Key                       // task that must be known first, if any
	Timeout time.Duration                  // negative means no timeout
}

// SubmitRequest applies a request, or defers it until its task is known. The response is
// sent on answer, which must be buffered.
func (l *Loop) SubmitRequest(caller coord.Caller, answer chan coord.Answer, r CoordinationRequest) coord.Ticket {
	l.coordination.lastTicket++
	caller.Ticket = l.coordination.lastTicket
	l.coordination.waiting[caller.Ticket] = answer
	e := r.Make(caller)
	if _, known := l.Machine.State(r.Key); r.Key != "" && !known {
		l.coordination.awaitingTasks = append(l.coordination.awaitingTasks, taskRequest{caller.Ticket, r.Key, e})
		return caller.Ticket
	}
	l.coordinate(e)
	return caller.Ticket
}

// ExpireRequest completes a request that has timed out.
func (l *Loop) ExpireRequest(t coord.Ticket) {
	if l.coordination.removeAwaitingTask(t) {
		l.coordination.answer(coord.Answer{Ticket: t, TimedOut: true})
		return
	}
	l.coordinate(coord.Expire{Ticket: t})
}

// AbandonRequest cancels a request whose caller has disconnected.
func (l *Loop) AbandonRequest(t coord.Ticket) {
	delete(l.coordination.waiting, t)
	if !l.coordination.removeAwaitingTask(t) {
		l.coordinate(coord.Leave{Ticket: t})
	}
}

// removeAwaitingTask removes a deferred request and reports whether it was found.
func (c *coordination) removeAwaitingTask(t coord.Ticket) bool {
	n := len(c.awaitingTasks)
	c.awaitingTasks = slices.DeleteFunc(c.awaitingTasks, func(r taskRequest) bool { return r.ticket == t })
	return len(c.awaitingTasks) < n
}

// CoordinateLater queues an event for the loop and returns immediately.
func (l *Loop) CoordinateLater(e coord.Event) { l.Post(func() { l.coordinate(e) }) }

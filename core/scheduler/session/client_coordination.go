package session

import (
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// coordination holds the state of locks, queues, variables and events, and the requests
// waiting on them.
type coordination struct {
	machine *coord.Machine // set by New

	// waiting holds the reply function of each request, from SubmitRequest until it is answered or abandoned.
	waiting       map[coord.Ticket]func(coord.Reply)
	lastTicket    coord.Ticket  // the latest that SubmitRequest issued
	awaitingTasks []taskRequest // deferred by SubmitRequest; FinishTurn applies those whose task has arrived

	pooledConns map[coord.Owner]*pooledConn // from SubmitRequest until they can no longer own anything

	absentHosts map[string]coord.Absence // hosts with a peer in its grace period, as of the last tick
	address     string                   // this scheduler's own address; set by Recover
	unsynced    int                      // events whose records are not yet synced; replies say whether there are any
}

// taskRequest is a request that refers to a task the scheduler does not know yet. The
// graph may still be in flight on the client's stream.
type taskRequest struct {
	ticket coord.Ticket
	key    wire.Key
	event  coord.Event
	since  clock.Time // when it was deferred, or last checked for a rejection
}

// resubmissionGrace is how long a request waits for a task that an admission plugin has rejected. It cannot fail
// immediately: the client may have submitted the task again, and the request can overtake that graph.
const resubmissionGrace = 30 * time.Second

// WaitingRequests returns the number of requests waiting on coordination primitives.
func (s *Session) WaitingRequests() int { return len(s.coordination.waiting) }

// CoordinationMachine returns the state machine for locks, queues and other coordination
// primitives.
func (s *Session) CoordinationMachine() *coord.Machine { return s.coordination.machine }

// Coordinate applies an event to the coordination state machine and delivers its outputs.
func (s *Session) Coordinate(e coord.Event) {
	s.coordination.machine.Apply(s.now, e)

	o := s.coordination.machine.Drain()

	// Queues and variables keep results alive by owning them as clients of the task state machine.
	for _, w := range o.References {
		switch {
		case w.Key == "":
			s.Apply(state.RemoveClient{ID: w.Client})
		case w.Retained:
			s.Apply(state.ClientDesiresKeys{Client: w.Client, Keys: []wire.Key{w.Key}})
		default:
			s.Apply(state.ClientReleasesKeys{Client: w.Client, Keys: []wire.Key{w.Key}})
		}
	}

	if len(o.Records) > 0 {
		s.Record(o.Records...)
		s.coordination.unsynced++
		s.AfterSync(func() { s.coordination.unsynced-- })
	}

	for _, a := range o.Replies {
		a.Unsynced = s.coordination.unsynced > 0
		s.coordination.reply(a)
	}

	for _, n := range o.Log {
		s.log(hclog.Warn, "coordination problem", "problem", n)
	}
}

// reply completes a request, unless its caller has left.
func (c *coordination) reply(a coord.Reply) {
	if reply := c.waiting[a.Ticket]; reply != nil {
		delete(c.waiting, a.Ticket)
		reply(a)
	}
}

// submitForKnownTasks applies the deferred requests whose tasks have since arrived, and expires those whose tasks were rejected.
func (s *Session) submitForKnownTasks() {
	left := s.coordination.awaitingTasks[:0]
	var known []coord.Event
	for _, r := range s.coordination.awaitingTasks {
		if _, ok := s.machine.State(r.key); ok {
			known = append(known, r.event)
			continue
		}

		if s.now.Sub(r.since) >= resubmissionGrace {
			if _, rejection := s.machine.NotAdmitted(r.key); rejection != nil {
				s.coordination.reply(coord.Reply{Ticket: r.ticket, TimedOut: true})
				continue
			}
			r.since = s.now
		}
		left = append(left, r)
	}

	clear(s.coordination.awaitingTasks[len(left):])
	s.coordination.awaitingTasks = left
	for _, e := range known {
		s.Coordinate(e)
	}
	s.Flush()
}

// CoordinationRequest is a request for a lock, queue or other coordination primitive.
type CoordinationRequest struct {
	Make    func(coord.Caller) coord.Event // builds the state machine event
	Key     wire.Key                       // task that must be known first, if any
	Timeout time.Duration                  // negative means no timeout
	Worker  string                         // server ID of the worker whose task sent it, if it says so
	Opened  time.Time                      // when its connection was accepted
}

// SubmitRequest applies a request, or defers it until its task is known. The response is
// passed to reply, to which the rules for a [Driver] apply.
func (s *Session) SubmitRequest(caller coord.Caller, r CoordinationRequest, reply func(coord.Reply)) coord.Ticket {
	s.coordination.lastTicket++
	caller.Ticket = s.coordination.lastTicket
	s.coordination.waiting[caller.Ticket] = reply
	if o := caller.Owner; o.Client == "" && (o.Host != "" || r.Worker != "") {
		s.coordination.pooledConns[o] = &pooledConn{latest: caller, sentAt: s.wall, opened: r.Opened, worker: r.Worker}
	}

	e := r.Make(caller)
	if _, known := s.machine.State(r.Key); r.Key != "" && !known {
		s.coordination.awaitingTasks = append(s.coordination.awaitingTasks, taskRequest{caller.Ticket, r.Key, e, s.now})
		return caller.Ticket
	}
	s.Coordinate(e)
	return caller.Ticket
}

// ExpireRequest completes a request that has timed out.
func (s *Session) ExpireRequest(t coord.Ticket) {
	wasDeferred := s.coordination.removeAwaitingTask(t)
	if wasDeferred {
		s.coordination.reply(coord.Reply{Ticket: t, TimedOut: true})
		return
	}
	s.Coordinate(coord.Expire{Ticket: t})
}

// AbandonRequest cancels a request whose caller has disconnected.
func (s *Session) AbandonRequest(t coord.Ticket) {
	delete(s.coordination.waiting, t)

	wasDeferred := s.coordination.removeAwaitingTask(t)
	if !wasDeferred {
		s.Coordinate(coord.Leave{Ticket: t})
	}
}

// removeAwaitingTask removes a deferred request and reports whether it was found.
func (c *coordination) removeAwaitingTask(t coord.Ticket) bool {
	n := len(c.awaitingTasks)
	c.awaitingTasks = slices.DeleteFunc(c.awaitingTasks, func(r taskRequest) bool { return r.ticket == t })
	return len(c.awaitingTasks) < n
}

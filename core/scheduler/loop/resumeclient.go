package loop

import (
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// gdask's clients keep their futures when their connection breaks. The client numbers its
// messages and the scheduler counts them, so after reconnecting the client resends exactly
// those that were lost. The count is journaled with the changes that it covers, and is
// reported only once it is synced. Older Go clients do not number their messages: they take
// the reply to a heartbeat as a confirmation, so that reply waits for the sync too.

// resumption holds the scheduler's state for a client that numbers its messages.
type resumption struct {
	resumes  bool            // the client asked to be kept across disconnects
	received int64           // messages handled, across all connections
	reading  <-chan struct{} // closed when the latest connection has been fully read
}

// resumedReader counts the messages on one connection of a resumable client.
type resumedReader struct {
	previous <-chan struct{} // closed when the previous connection has been fully read; nil if none
	returns  bool            // the scheduler knew the client before this connection
	counts   bool            // the client numbers its messages
	handled  int64           // messages not yet added to resumption.received
	// heartbeat is the latest reply to a heartbeat, which keepAlive repeats.
	heartbeat atomic.Pointer[wire.AdjustHeartbeatInterval]
}

// count counts a handled message, unless it concerns only the connection itself.
func (r *clientReader) count(m wire.Msg) {
	switch m.Op() {
	case "heartbeat-client", "resume-client", "confirm-messages", "send-small-results":
	default:
		if r.counts {
			r.handled++
		}
	}
}

// addCount queues the count in the same batch as the messages it covers, so that a
// stopping scheduler handles both or neither.
func (r *clientReader) addCount() {
	if r.handled == 0 {
		return
	}
	n := r.handled
	r.handled = 0
	r.do(func() {
		r.client.received += n
		r.l.recordClient(r.client)
	})
}

// resume replies with the state of the client's futures. It first waits until the
// previous connection has been fully read.
func (r *clientReader) resume(m *wire.ResumeClient) {
	r.push()
	r.awaitPrevious()
	if r.returns {
		r.l.Sync() // the client drops the messages that the reply counts
	}
	first := !r.counts
	r.counts = true
	r.do(func() {
		if !r.isCurrent() {
			return
		}
		r.l.answerResume(r.client, m.Keys)
		if first {
			r.l.Flush() // a client that gets a heartbeat reply first concludes that the scheduler cannot resume
			r.nextHeartbeat()
			go r.keepAlive() // exits with the stream, which ServeClient aborts
		}
	})
}

// nextHeartbeat returns the reply to a heartbeat. It must be called on the loop.
func (r *clientReader) nextHeartbeat() *wire.AdjustHeartbeatInterval {
	m := &wire.AdjustHeartbeatInterval{Interval: clientHeartbeat(len(r.l.Clients))}
	r.heartbeat.Store(m)
	return m
}

// keepAlive sends a heartbeat reply at every interval, unasked and bypassing the loop. The
// client gives up on a silent scheduler, but its own heartbeats can wait for minutes behind
// a graph that is still being uploaded, read or applied. Clients that do not number their
// messages must not get these, because they take a reply as a confirmation.
func (r *clientReader) keepAlive() {
	for {
		select {
		case <-r.stream.Done():
			return
		case <-time.After(time.Duration(r.heartbeat.Load().Interval * float64(time.Second))):
		}
		if r.stream.Queued() == 0 {
			r.stream.Send(r.heartbeat.Load())
		}
	}
}

func (r *resumedReader) awaitPrevious() {
	if r.previous != nil {
		<-r.previous
	}
}

func (l *Loop) answerResume(client *Client, keys []wire.Key) {
	answer := &wire.ClientResumed{Known: client.resumes, Received: client.received, Unknown: []wire.Key{}, Unfinished: []wire.Key{}}
	client.resumes = true
	l.recordClient(client)
	known := make([]wire.Key, 0, len(keys))
	for _, k := range keys {
		s, ok := l.Machine.State(k)
		if !ok {
			answer.Unknown = append(answer.Unknown, k)
			continue
		}
		known = append(known, k)
		if s != state.Memory && s != state.Erred {
			answer.Unfinished = append(answer.Unfinished, k)
		}
	}
	l.Apply(state.ClientDesiresKeys{Client: client.id, Keys: known}) // sends results and errors
	l.Flush()                                                        // the reply must come after them
	l.toClient(client.id, answer)
}

// confirm replies with the number of messages received and which graphs the client may forget.
func (r *clientReader) confirm(m *wire.ConfirmMessages) {
	r.addCount()
	r.do(func() {
		if !r.isCurrent() {
			return
		}
		needed := []wire.Key{}
		for _, k := range m.Released {
			if _, known := r.l.Machine.State(k); known {
				needed = append(needed, k)
			}
		}
		confirmed := &wire.MessagesConfirmed{Received: r.client.received, Needed: needed}
		r.l.AfterSync(false, func() {
			if r.isCurrent() {
				r.l.toClient(r.id, confirmed)
			}
		})
	})
}

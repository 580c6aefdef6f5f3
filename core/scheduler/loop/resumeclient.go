package loop

import (
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// A Python gdask.Client keeps its futures when its connection breaks. The client numbers
// its messages and the scheduler counts them, so after reconnecting the client can tell
// which ones were lost and resend only those. Go clients use no sequence numbers: they
// resend whatever was not acknowledged (see sdk/internal/client/unconfirmed.go).

// resumption holds the scheduler's state for a Python client that can reconnect.
type resumption struct {
	resumes  bool            // the client asked to be kept across disconnects
	received int64           // messages handled, across all connections
	reading  <-chan struct{} // closed when the latest connection has been fully read
}

// resumedReader counts the messages on one connection of a resumable client.
type resumedReader struct {
	previous <-chan struct{} // closed when the previous connection has been fully read; nil if none
	counts   bool            // the client numbers its messages
	handled  int64           // messages not yet added to resumption.received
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
		if client := r.l.Clients[r.id]; client != nil {
			client.received += n
		}
	})
}

// resume replies with the state of the client's futures. It first waits until the
// previous connection has been fully read.
func (r *clientReader) resume(m *wire.ResumeClient) {
	r.push()
	r.awaitPrevious()
	r.counts = true
	r.do(func() { r.l.answerResume(r.id, m.Keys) })
}

func (r *resumedReader) awaitPrevious() {
	if r.previous != nil {
		<-r.previous
	}
}

func (l *Loop) answerResume(id string, keys []wire.Key) {
	client := l.Clients[id]
	if client == nil {
		return
	}
	answer := &wire.ClientResumed{Known: client.resumes, Received: client.received, Unknown: []wire.Key{}, Unfinished: []wire.Key{}}
	client.resumes = true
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
	l.Apply(state.ClientDesiresKeys{Client: id, Keys: known}) // sends results and errors
	l.Flush()                                                 // the reply must come after them
	l.toClient(id, answer)
}

// confirm replies with the number of messages received and which graphs the client may forget.
func (r *clientReader) confirm(m *wire.ConfirmMessages) {
	r.addCount()
	r.do(func() {
		client := r.l.Clients[r.id]
		if client == nil {
			return
		}
		needed := []wire.Key{}
		for _, k := range m.Released {
			if _, known := r.l.Machine.State(k); known {
				needed = append(needed, k)
			}
		}
		r.l.toClient(r.id, &wire.MessagesConfirmed{Received: client.received, Needed: needed})
	})
}

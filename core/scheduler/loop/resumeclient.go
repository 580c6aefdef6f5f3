package loop

import (
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// resumedReader counts the messages on one connection of a resumable client.
type resumedReader struct {
	previous <-chan struct{} // closed when the previous connection has been fully read; nil if none
	returns  bool            // the scheduler knew the client before this connection
	counts   bool            // the client numbers its messages
	handled  int64           // messages not yet passed to Session.CountMessages

	// heartbeat is the latest reply to a heartbeat, which keepAlive repeats.
	heartbeat atomic.Pointer[wire.AdjustHeartbeatInterval]
}

// count counts a handled message if the client does.
func (r *clientReader) count(m wire.Msg) {
	if r.counts && session.IsNumbered(m) {
		r.handled++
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
	r.do(func() { r.l.session.CountMessages(r.client, n) })
}

// resume replies with the state of the client's futures. It first waits until the
// previous connection has been fully read.
func (r *clientReader) resume(m *wire.ResumeClient) {
	r.push()
	r.awaitPrevious()

	if r.returns {
		err := r.l.Sync() // the client drops the messages that the reply counts
		if err != nil {
			return
		}
	}

	first := !r.counts
	r.counts = true

	r.do(func() {
		if !r.isCurrent() {
			return
		}

		r.l.session.ResumeClient(r.client, m.Keys)
		if first {
			r.l.session.Flush() // a client that gets a heartbeat reply first concludes that the scheduler cannot resume
			r.nextHeartbeat()
			go r.keepAlive() // exits with the stream, which ServeClient aborts
		}
	})
}

// nextHeartbeat returns the reply to a heartbeat. It must be called on the loop.
func (r *clientReader) nextHeartbeat() *wire.AdjustHeartbeatInterval {
	m := &wire.AdjustHeartbeatInterval{Interval: session.ClientHeartbeat(r.l.session.NumClients())}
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

// confirm replies with the number of messages received and which graphs the client may forget.
func (r *clientReader) confirm(m *wire.ConfirmMessages) {
	r.addCount()
	r.do(func() {
		r.l.session.ConfirmMessages(r.client, r.peer, m.Released)
		r.l.syncsNow = r.l.syncsNow || m.Urgent
	})
}

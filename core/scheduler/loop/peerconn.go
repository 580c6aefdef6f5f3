package loop

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// peerConn is the sending side of a connection to a worker or client. It is owned by the loop.
type peerConn struct {
	l    *Loop
	conn *wire.Conn
	out  batchedSend

	restoreTimeout func() // restores the normal timeout once a busy peer responds; nil if not suspended
}

// Close implements session.Link.
func (k *peerConn) Close() {
	k.out.drop()
	_ = k.conn.Close()
}

func (k *peerConn) queue(m wire.Msg) {
	first := k.out.add(m)
	if first {
		k.l.unsent = append(k.l.unsent, &k.out)
	}
}

func originOf(c *wire.Conn) session.Origin {
	return session.Origin{Host: comm.PeerHost(c.NetConn()), GDask: c.Peer().GDask}
}

// busyAfter is how long a peer must be silent before it is presumed too busy to read.
const busyAfter = 5 * time.Second

// awaitReader keeps the connection open while a client is too busy to read pending data,
// such as small results. The wait is bounded by the length of the stream's queue.
func (k *peerConn) awaitReader(silent time.Duration) {
	switch {
	case silent > busyAfter && k.restoreTimeout == nil:
		k.restoreTimeout = comm.AwaitReader(k.conn.NetConn())
	case silent <= busyAfter && k.restoreTimeout != nil:
		k.restoreTimeout()
		k.restoreTimeout = nil
	}
}

// workerConn implements session.WorkerLink.
type workerConn struct {
	peerConn
	worker *session.Worker
	byRef  bool // in-process worker; messages are passed by reference

	sharesMemory bool

	ctx    context.Context
	cancel context.CancelCauseFunc
	closed chan struct{}
	joined func() // if non-nil, it is called once messages can be sent

	resumptions chan resumption
	attempt     int64 // of the latest resumption

	// probes has an entry for each worker that waits for this one's name or address: whether this one has answered since.
	probes map[string]bool

	hasLoader bool          // see guardedHeader
	imports   *importReport // nil until the worker sends one

	undialable       atomic.Bool // see checkDialable
	heartbeatsClosed time.Time   // see Loop.HeartbeatsClosed
}

func workerConnOf(w *session.Worker) *workerConn { return w.Link().(*workerConn) }

// Detach implements session.WorkerLink.
func (k *workerConn) Detach(reason string) {
	k.out.drop()
	delete(k.l.sharedParts.kept, k)
	k.cancel(errors.New("worker " + k.worker.Address + " was removed: " + reason))
}

// WorkerContext returns a context for requests to a worker, which is cancelled when the worker is
// removed. It may be called from any goroutine.
func WorkerContext(w *session.Worker) context.Context { return workerConnOf(w).ctx }

// WorkerDisconnected returns a channel that is closed with the worker's connection, which may be
// after its removal. It may be called from any goroutine.
func WorkerDisconnected(w *session.Worker) <-chan struct{} { return workerConnOf(w).closed }

// clientConn implements session.Link.
type clientConn struct {
	peerConn
	client         *session.Client
	droppingEvents bool // reading too slowly, so events are dropped

	imports        *importSubscription // nil unless it has subscribed to importsTopic
	warnedPackages map[string]bool     // those that a table of versions has shown to differ on workers
	awaitsVersions bool                // set if its versions were compared before the graph reader's were known
}

// clientConnOf returns nil if the client is disconnected.
func clientConnOf(c *session.Client) *clientConn {
	k, _ := c.Link().(*clientConn)
	return k
}

// clientConns iterates over the connections of the connected clients.
func (l *Loop) clientConns() iter.Seq[*clientConn] {
	return func(yield func(*clientConn) bool) {
		for c := range l.session.Clients() {
			k := clientConnOf(c)
			if k != nil && !yield(k) {
				return
			}
		}
	}
}

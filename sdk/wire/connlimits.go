package wire

import (
	"container/list"
	"net"
	"sync"
	"time"
)

// Connections limits the number of idle connections to the servers in a process. When the
// limit is exceeded, the connection that has been idle longest is closed; pools reconnect
// on demand. Connections with a request in progress, and worker and client streams, do
// not count toward the limit.
type Connections struct {
	handshakes, idle waitingConns
}

// NewConnections returns a Connections with separate limits for connections that are
// still in the handshake and connections that are waiting for a request.
func NewConnections(handshakes, idle int) *Connections {
	return &Connections{handshakes: waitingConns{limit: handshakes}, idle: waitingConns{limit: idle}}
}

// processConnections returns the limits shared by all servers in this process, which
// compete for the same file descriptors.
var processConnections = sync.OnceValue(func() *Connections {
	files := maxOpenFiles()
	handshakes := min(max(files/8, 16), 1024)
	idle := min(max(files/4, 32), 8192)
	return NewConnections(handshakes, idle)
})

// waitingConns is a bounded queue of connections that are waiting for their peers.
type waitingConns struct {
	limit int
	mu    sync.Mutex
	queue list.List // net.Conn values, oldest first
}

// enter adds a connection. If the queue is full, it interrupts the oldest connection's
// read, which makes the server close it.
func (w *waitingConns) enter(c net.Conn) *list.Element {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.queue.Len() >= w.limit {
		oldest, _ := w.queue.Remove(w.queue.Front()).(net.Conn)
		_ = oldest.SetReadDeadline(expiredDeadline) // may already be closed
	}
	return w.queue.PushBack(c)
}

// leave removes a connection that has received data.
func (w *waitingConns) leave(e *list.Element) {
	w.mu.Lock()
	defer w.mu.Unlock()

	before := w.queue.Len()
	c, _ := w.queue.Remove(e).(net.Conn)
	if w.queue.Len() == before { // already evicted, but the request arrived in time
		_ = c.SetReadDeadline(time.Time{})
	}
}

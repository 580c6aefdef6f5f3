// Package waitingconns limits the number of server connections that are waiting on their
// peers. Without a limit, an attacker could open enough connections to exhaust the
// process's file descriptors.
package waitingconns

import (
	"net"
	"slices"
	"sync"
)

// Conns is a bounded list of waiting connections, oldest first.
type Conns struct {
	Max int // maximum number of connections

	mu    sync.Mutex
	conns []net.Conn
}

// Add adds c, or moves it to the back if it is already present. If that exceeds Max, Add
// closes the oldest connection.
func (w *Conns) Add(c net.Conn) {
	if surplus := w.add(c); surplus != nil {
		_ = surplus.Close()
	}
}

func (w *Conns) add(c net.Conn) (surplus net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.remove(c)
	w.conns = append(w.conns, c)
	if len(w.conns) > w.Max {
		surplus = w.conns[0]
		w.conns = slices.Delete(w.conns, 0, 1)
	}
	return surplus
}

// Remove removes a connection that is no longer waiting.
func (w *Conns) Remove(c net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.remove(c)
}

func (w *Conns) remove(c net.Conn) {
	w.conns = slices.DeleteFunc(w.conns, func(other net.Conn) bool { return other == c })
}

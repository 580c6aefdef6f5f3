package inproc

import (
	"net"
	"sync"
)

// listener queues the server ends of dialed connections.
type listener struct {
	transport *Transport
	addr      addr
	queue     chan *conn
	closed    chan struct{}
	closeOnce sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, l.errClosed()
	default:
	}

	select {
	case c := <-l.queue:
		return c, nil
	case <-l.closed:
		return nil, l.errClosed()
	}
}

func (l *listener) errClosed() error {
	return &net.OpError{Op: "accept", Net: Name, Addr: l.addr, Err: net.ErrClosed}
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

// Close implements net.Listener. It also closes connections that were never accepted.
func (l *listener) Close() error {
	err := l.errClosed()
	l.closeOnce.Do(func() {
		l.transport.mu.Lock()
		delete(l.transport.listeners, string(l.addr))
		l.transport.mu.Unlock()
		close(l.closed)
		l.drain()
		err = nil
	})
	return err
}

func (l *listener) drain() {
	for {
		select {
		case c := <-l.queue:
			_ = c.Close()
		default:
			return
		}
	}
}

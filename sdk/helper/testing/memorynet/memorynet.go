// Package memorynet replaces loopback TCP with connections in memory. A goroutine that
// waits for a real socket stops the clock of a testing/synctest bubble; one that waits for
// these connections does not.
//
// The process has one set of ports, which are unrelated to those of the operating system.
package memorynet

import (
	"context"
	"net"
	"sync"
	"syscall"

	"github.com/gdask/gdask/sdk/comm"
)

const (
	firstAutomaticPort = 20_000 // tests use lower ports for peers that do not exist
	automaticPorts     = 40_000
	backlog            = 1024
)

var (
	mu        sync.Mutex
	listeners = map[int]*listener{} // by port
	assigned  int                   // number of automatic ports handed out
)

// Transport returns a transport for the "tcp" scheme.
func Transport() comm.Transport { return transport{comm.TCP()} }

// transport leaves the handling of addresses to the real transport.
type transport struct{ comm.Transport }

func (transport) Listen(ctx context.Context, address string) (net.Listener, error) {
	return Listen(ctx, "tcp", address)
}

func (transport) Dial(ctx context.Context, address string) (net.Conn, error) {
	return Dial(ctx, "tcp", address)
}

// Listen is like [net.ListenConfig.Listen]. It treats every host as 127.0.0.1.
func Listen(_ context.Context, network, address string) (net.Listener, error) {
	_, port, err := comm.SplitHostPort(address, 0)
	if err != nil {
		return nil, err
	}

	mu.Lock()
	defer mu.Unlock()

	if port == 0 {
		port = nextPort()
	}
	if listeners[port] != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: loopback(port), Err: syscall.EADDRINUSE}
	}

	l := &listener{port: port, pending: make(chan net.Conn, backlog)}
	listeners[port] = l
	return l, nil
}

// Dial is like [net.Dialer.DialContext]. It treats every host as 127.0.0.1. As with TCP, it
// succeeds before the listener accepts the connection.
func Dial(ctx context.Context, network, address string) (net.Conn, error) {
	_, port, err := comm.SplitHostPort(address, comm.NoPort)
	if err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	mu.Lock()
	defer mu.Unlock()

	l := listeners[port]
	if l == nil || len(l.pending) == backlog {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: loopback(port), Err: syscall.ECONNREFUSED}
	}

	client, server := newPair(loopback(nextPort()), l.Addr())
	l.pending <- server
	return client, nil
}

// nextPort returns a port without a listener. The caller holds mu.
func nextPort() int {
	for {
		assigned++
		port := firstAutomaticPort + assigned%automaticPorts
		if listeners[port] == nil {
			return port
		}
	}
}

func loopback(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

type listener struct {
	port    int
	pending chan net.Conn
}

func (l *listener) Addr() net.Addr { return loopback(l.port) }

func (l *listener) Accept() (net.Conn, error) {
	c, ok := <-l.pending
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}

func (l *listener) Close() error {
	mu.Lock()
	defer mu.Unlock()

	if listeners[l.port] != l {
		return net.ErrClosed
	}
	delete(listeners, l.port)

	close(l.pending)
	for c := range l.pending {
		_ = c.Close()
	}
	return nil
}

package engine

import (
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
)

// memoryNetwork is a transport made of unbuffered pipes. It works with synctest's fake
// clock, and deadlocks a worker that assumes its peer reads immediately.
type memoryNetwork struct {
	mu        sync.Mutex
	next      int
	listeners map[string]*memListener
}

type memListener struct {
	net     *memoryNetwork
	addr    memAddr
	arrived chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

type memAddr string

func (memAddr) Network() string { return "mem" }

func (a memAddr) String() string { return string(a) }

func newMemoryNetwork() *memoryNetwork {
	return &memoryNetwork{listeners: make(map[string]*memListener)}
}

// Scheme implements comm.Transport.
func (*memoryNetwork) Scheme() string { return "mem" }

// Listen implements comm.Transport. It allocates a new address if the port is 0.
func (m *memoryNetwork) Listen(_ context.Context, address string) (net.Listener, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if address == "" || strings.HasSuffix(address, ":0") {
		m.next++
		address = "host:" + strconv.Itoa(m.next)
	}

	if m.listeners[address] != nil {
		return nil, errors.New("mem: address is in use: " + address)
	}

	l := &memListener{net: m, addr: memAddr(address), arrived: make(chan net.Conn), closed: make(chan struct{})}
	m.listeners[address] = l
	return l, nil
}

// Dial implements comm.Transport.
func (m *memoryNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	m.mu.Lock()
	l := m.listeners[address]
	m.mu.Unlock()

	if l == nil {
		return nil, errors.New("mem: connection refused by " + address)
	}

	near, far := net.Pipe()
	select {
	case l.arrived <- ownConn{far}:
		return near, nil
	case <-l.closed:
		return nil, errors.New("mem: connection refused by " + address)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// ownConn is an in-process connection.
type ownConn struct{ net.Conn }

func (ownConn) PeerAuthenticated() bool { return true }

func (*memoryNetwork) Resolve(_ context.Context, address string) (string, error) { return address, nil }

func (*memoryNetwork) Contact(bound net.Addr) (string, error) { return bound.String(), nil }

func (*memoryNetwork) Host(address string) string { return address }

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.arrived:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memListener) Addr() net.Addr { return l.addr }

func (l *memListener) Close() error {
	l.once.Do(func() {
		close(l.closed)
		l.net.mu.Lock()
		delete(l.net.listeners, string(l.addr))
		l.net.mu.Unlock()
	})
	return nil
}

func memoryTransport(t *testing.T) *comm.Set {
	t.Helper()
	set, err := comm.NewSet(newMemoryNetwork())
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func tcpTransport(t *testing.T) *comm.Set {
	t.Helper()
	set, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}
	return set
}

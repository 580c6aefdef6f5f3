package inproc

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/gdask/gdask/sdk/comm"
)

// Name is the protocol's scheme and its name in configuration.
const Name = "inproc"

// backlog is the maximum number of connections waiting for Accept. It matches Dask's sockets.
const backlog = 2048

// Transport connects components within one process. They must share one Transport,
// because it can reach only its own listeners.
type Transport struct {
	host       string
	pid        string
	lastNumber atomic.Int64

	mu        sync.Mutex
	listeners map[string]*listener
}

// New returns a transport with no listeners.
func New() *Transport {
	return &Transport{host: comm.RoutableIP(), pid: strconv.Itoa(os.Getpid()), listeners: map[string]*listener{}}
}

// Scheme implements comm.Transport.
func (t *Transport) Scheme() string { return Name }

// check rejects malformed addresses and addresses of other processes.
func (t *Transport) check(address string) error {
	parts := strings.Split(address, "/")
	if len(parts) != 3 || parts[2] == "" {
		return &comm.AddressError{
			Address: address,
			Problem: "not of the form ip/pid/n",
			Fix:     "use the address printed by the listener",
		}
	}

	if parts[0] != t.host || parts[1] != t.pid {
		return &comm.AddressError{
			Address: address,
			Problem: "belongs to another process; this process is " + t.host + "/" + t.pid,
			Fix:     "inproc works only within one process; use tcp or unix",
		}
	}
	return nil
}

// newAddress returns an unused address.
func (t *Transport) newAddress() string {
	return t.host + "/" + t.pid + "/" + strconv.FormatInt(t.lastNumber.Add(1), 10)
}

// Listen implements comm.Transport. If address is empty, it picks an unused one.
func (t *Transport) Listen(_ context.Context, address string) (net.Listener, error) {
	if address == "" {
		address = t.newAddress()
	} else if err := t.check(address); err != nil {
		return nil, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.listeners[address] != nil {
		return nil, fmt.Errorf("inproc: cannot listen on %q: %w; close the existing listener or use an empty address",
			address, syscall.EADDRINUSE)
	}

	l := &listener{transport: t, addr: addr(address), queue: make(chan *conn, backlog), closed: make(chan struct{})}
	t.listeners[address] = l
	return l, nil
}

// Dial implements comm.Transport.
func (t *Transport) Dial(ctx context.Context, address string) (net.Conn, error) {
	if err := t.check(address); err != nil {
		return nil, err
	}

	t.mu.Lock()
	l := t.listeners[address]
	t.mu.Unlock()

	if l == nil {
		return nil, refused(address)
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	near, far := newConnPair(addr(t.newAddress()), l.addr)
	select {
	case <-l.closed:
		return nil, refused(address)
	case <-ctx.Done():
		return nil, ctx.Err()
	case l.queue <- far:
	}

	// If the listener was closed and drained in the meantime, nothing else would close far.
	select {
	case <-l.closed:
		l.drain()
	default:
	}

	return near, nil
}

func refused(address string) error {
	return &net.OpError{Op: "dial", Net: Name, Addr: addr(address), Err: syscall.ECONNREFUSED}
}

// Resolve implements comm.Transport.
func (t *Transport) Resolve(_ context.Context, address string) (string, error) {
	return address, t.check(address)
}

// Contact implements comm.Transport.
func (t *Transport) Contact(bound net.Addr) (string, error) { return bound.String(), nil }

// OwnAddresses implements comm.OwnAddresses. Addresses are names local to this process.
func (*Transport) OwnAddresses() bool { return true }

// Host implements comm.Transport.
func (t *Transport) Host(address string) string {
	host, _, _ := strings.Cut(address, "/")
	return host
}

// addr is an address of the form "ip/pid/n".
type addr string

func (addr) Network() string  { return Name }
func (a addr) String() string { return string(a) }

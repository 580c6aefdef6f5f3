package pluginsocket

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// closeTimeout is how long to wait for the plugin to close its listener.
const closeTimeout = 2 * time.Second

// Listen implements comm.Transport. The listener survives plugin restarts: Accept asks
// the new process to listen on the same address.
func (t *Transport) Listen(ctx context.Context, address string) (net.Listener, error) {
	l := &listener{transport: t}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	if err := l.listen(ctx, address); err != nil {
		l.cancel()
		return nil, err
	}
	return l, nil
}

type listener struct {
	transport *Transport
	address   *listenerAddress
	ctx       context.Context // cancelled by Close
	cancel    context.CancelFunc
	onRestart func() // set by OnRestart; may be nil

	accepting sync.Mutex // held while reading from the plugin
	mu        sync.Mutex // guards the in pointer, not reads from it
	in        *reader
}

// listen asks the plugin to listen.
func (l *listener) listen(ctx context.Context, address string) error {
	r := &Request{Operation: opListen, Address: address}
	if err := l.transport.addSecurity(r); err != nil {
		return err
	}

	response, in, _, err := l.transport.roundTrip(ctx, r)
	if err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.address == nil {
		l.address = &listenerAddress{
			address: connectionAddress{network: l.transport.name, text: response.Address},
			contact: response.Contact,
		}
	}

	l.in = in
	if l.ctx.Err() != nil { // closed concurrently
		return in.close()
	}
	return nil
}

// OnRestart has Accept call f when the plugin's process has exited. Call it before Accept.
func (l *listener) OnRestart(f func()) { l.onRestart = f }

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.address }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.accepting.Lock()
	defer l.accepting.Unlock()

	for l.ctx.Err() == nil {
		var response Answer
		fd, err := l.in.receive(&response)
		_, lost := errors.AsType[*lostError](err)
		switch {
		case l.ctx.Err() != nil:
			if fd >= 0 {
				closeDescriptor(fd)
			}
		case lost:
			return nil, err
		case err != nil:
			if err := l.relisten(); err != nil && l.ctx.Err() == nil {
				return nil, err
			}
		case response.Error != nil:
			return nil, response.Error.received()
		default:
			return response.connection(fd)
		}
	}

	return nil, net.ErrClosed
}

// relisten waits for the next plugin process and listens on the same address. If the
// plugin refuses, the next call to Accept retries.
func (l *listener) relisten() error {
	_ = l.in.close()
	if l.onRestart != nil {
		l.onRestart()
	}
	return l.listen(l.ctx, l.address.String())
}

// Close implements net.Listener. It waits until the plugin has stopped listening.
func (l *listener) Close() error {
	if l.ctx.Err() != nil {
		return net.ErrClosed
	}

	l.mu.Lock()
	l.cancel()
	c := l.in.conn
	l.mu.Unlock()

	_ = c.SetReadDeadline(time.Now().Add(closeTimeout))
	_ = c.CloseWrite()

	l.accepting.Lock() // Accept returns once the plugin closes the connection
	defer l.accepting.Unlock()

	// Discard the connections that the plugin accepted in the meantime.
	for {
		var response Answer
		fd, err := l.in.receive(&response)
		if fd >= 0 {
			closeDescriptor(fd)
		}
		if err != nil {
			break
		}
	}

	if err := l.in.close(); err != nil && !errors.Is(err, net.ErrClosed) {
		return err
	}

	return nil
}

// listenerAddress is the address of a plugin listener.
type listenerAddress struct {
	address connectionAddress
	contact string // address that peers dial
}

// Network implements net.Addr.
func (a *listenerAddress) Network() string { return a.address.Network() }

// String implements net.Addr.
func (a *listenerAddress) String() string { return a.address.String() }

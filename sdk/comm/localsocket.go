package comm

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/security"
)

// Processes run by the same user on the same machine connect over Unix sockets even when
// given a TCP address, because Unix sockets are faster and can pass shared memory. A
// process listening on tcp://127.0.0.1:8786 also listens on an abstract socket named
// after that address, which disappears when the process exits. Peers that cannot find it,
// such as those on other machines, use TCP.

// localName returns the Unix socket name for a TCP address, or "" if the host is not an
// IP address.
func localName(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}

	if host == "localhost" {
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err != nil || ip.IsUnspecified() {
		return ""
	}
	return localPrefix + net.JoinHostPort(host, port)
}

const localPrefix = "@gdask/"

// PeerHost returns the IP address of a connection's peer, or "" if it has none.
func PeerHost(c net.Conn) string {
	switch a := c.RemoteAddr().(type) {
	case *net.TCPAddr:
		return a.IP.String()
	case *net.UnixAddr:
		// Only the listening side has a name, and it may be either end.
		for _, name := range []string{a.String(), c.LocalAddr().String()} {
			if address, ok := strings.CutPrefix(name, localPrefix); ok {
				host, _, _ := net.SplitHostPort(address) // see localName
				return host
			}
		}
	}
	return ""
}

// greetingTimeout is how long to wait for a process to accept a connection on its Unix
// socket. The process holding the name may be frozen, or may not be the one listening on
// the TCP address.
const greetingTimeout = time.Second

// greeting is the first byte that the listener sends on each Unix socket connection.
const greeting = '+'

// dialLocal connects to the Unix socket for a TCP address. It returns nil if no local
// process of the current user accepts the connection.
func dialLocal(ctx context.Context, address string) net.Conn {
	name := localName(address)
	if name == "" || !hasLocalSockets {
		return nil
	}

	timeout := greetingTimeout
	if deadline, ok := ctx.Deadline(); ok { // leave half the time for TCP
		timeout = min(timeout, time.Until(deadline)/2)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", name)
	if err != nil {
		return nil
	}
	if !security.IsSameUser(c) || !readGreeting(ctx, c) { // an unrelated process holds the name
		_ = c.Close()
		return nil
	}
	return c
}

func readGreeting(ctx context.Context, c net.Conn) bool {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	first := []byte{0}
	_, err := c.Read(first)

	interrupted := !stop()
	return !interrupted && err == nil && first[0] == greeting
}

// localListener accepts connections over TCP and over the corresponding Unix sockets.
type localListener struct {
	net.Listener // TCP listener
	sockets      []net.Listener
	accepted     chan accepted
	closing      chan struct{}
	once         sync.Once
	accepting    sync.WaitGroup
	closeErr     error
}

type accepted struct {
	conn net.Conn
	err  error
}

// listenLocal adds Unix sockets to a TCP listener whose contact address is contact.
func listenLocal(ctx context.Context, tcp net.Listener, contact string) net.Listener {
	bound, ok := tcp.Addr().(*net.TCPAddr)
	if !ok || !hasLocalSockets {
		return tcp
	}

	names := []string{localName(contact)}
	if bound.IP.IsUnspecified() {
		names = append(names, localName(JoinHostPort("127.0.0.1", bound.Port)))
	}

	l := &localListener{Listener: tcp, accepted: make(chan accepted), closing: make(chan struct{})}
	var config net.ListenConfig
	for _, name := range names {
		if name == "" {
			continue
		}

		// On failure, peers fall back to TCP.
		if socket, err := config.Listen(ctx, "unix", name); err == nil {
			l.sockets = append(l.sockets, socket)
		}
	}

	if len(l.sockets) == 0 {
		return tcp
	}

	for _, listener := range append(l.sockets, tcp) {
		l.accepting.Go(func() { l.acceptFrom(listener) })
	}

	return l
}

func (l *localListener) acceptFrom(listener net.Listener) {
	for {
		c, err := listener.Accept()
		if err == nil && listener != l.Listener {
			_, _ = c.Write([]byte{greeting}) // any error resurfaces on the first read
		}

		select {
		case l.accepted <- accepted{conn: c, err: err}:
		case <-l.closing:
			if err == nil {
				_ = c.Close()
			}
			return
		}

		if errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// Accept implements net.Listener.
func (l *localListener) Accept() (net.Conn, error) {
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closing:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *localListener) Close() error {
	l.once.Do(func() {
		close(l.closing)
		l.closeErr = l.Listener.Close()
		for _, s := range l.sockets {
			l.closeErr = errors.Join(l.closeErr, s.Close())
		}
		l.accepting.Wait()
	})
	return l.closeErr
}

package suite

import (
	"context"
	"net"
	"time"

	"github.com/gdask/gdask/sdk/comm"
)

// transportTimeout limits each wait in a transport rule. It is not a performance requirement.
const transportTimeout = 20 * time.Second

// TransportRule is a requirement that every transport must meet.
type TransportRule struct {
	Name  string
	Why   string // the requirement and its rationale
	check func(*transportTest)
}

// TransportRules returns all transport rules.
func TransportRules() []TransportRule { return transportRules }

// TransportT is the subset of *testing.T that the transport rules use.
type TransportT interface {
	Helper()
	Context() context.Context
	Cleanup(f func())
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
	Logf(format string, args ...any)
}

// Check tests transport against the rule. address must support several concurrent listeners.
func (r TransportRule) Check(t TransportT, transport comm.Transport, address string) {
	t.Helper()
	s := newTransportTest(t, transport, address)
	ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
	defer cancel()
	s.ctx = ctx
	r.check(s)
}

// ConnectTransport returns both ends of a new connection, and a function that closes them and their listener.
func ConnectTransport(t TransportT, transport comm.Transport, address string) (near, far net.Conn, stop func()) {
	t.Helper()
	s := newTransportTest(t, transport, address)
	ln := s.listen()
	near, far = s.connect(ln)

	_ = near.SetDeadline(time.Time{})
	_ = far.SetDeadline(time.Time{})
	return near, far, func() { closeAll(near, far, ln) }
}

// transportTest holds the transport under test and provides helpers for the rules.
type transportTest struct {
	TransportT
	ctx       context.Context
	transport comm.Transport
	addr      string
	timeout   time.Duration // limit for each wait
}

func newTransportTest(t TransportT, transport comm.Transport, address string) *transportTest {
	ctx := t.Context()
	return &transportTest{
		TransportT: t,
		ctx:        ctx,
		transport:  transport,
		addr:       address,
		timeout:    min(transportTimeout, waitTimeout(ctx)),
	}
}

// listen opens a listener on the test's address and closes it when the test finishes.
func (s *transportTest) listen() net.Listener {
	s.Helper()

	ln, err := s.transport.Listen(s.ctx, s.addr)
	if err != nil {
		s.Fatalf("Listen(%q): %v", s.addr, err)
	}
	s.Cleanup(func() { _ = ln.Close() })
	return ln
}

// contact returns the address at which peers can dial ln.
func (s *transportTest) contact(ln net.Listener) string {
	s.Helper()
	address, err := s.transport.Contact(ln.Addr())
	if err != nil {
		s.Fatalf("Contact(%v): %v", ln.Addr(), err)
	}
	return address
}

// connect returns both ends of a new connection.
func (s *transportTest) connect(ln net.Listener) (near, far net.Conn) {
	s.Helper()

	accepted := acceptOne(ln)
	near, err := s.transport.Dial(s.ctx, s.contact(ln))
	if err != nil {
		s.Fatalf("Dial(%q): %v", s.contact(ln), err)
	}

	select {
	case got := <-accepted:
		if got.err != nil {
			s.Fatalf("Accept: %v", got.err)
		}
		far = got.conn
	case <-time.After(s.timeout):
		s.Fatalf("Accept did not return within %v of a successful Dial", s.timeout)
	}

	s.Cleanup(func() { closeAll(near, far) })

	// Set deadlines, so that a transport that drops bytes cannot hang the test.
	for _, c := range []net.Conn{near, far} {
		_ = c.SetDeadline(time.Now().Add(s.timeout))
	}
	return near, far
}

type accepted struct {
	conn net.Conn
	err  error
}

func acceptOne(ln net.Listener) <-chan accepted {
	out := make(chan accepted, 1)
	go func() {
		conn, err := ln.Accept()
		out <- accepted{conn: conn, err: err}
	}()
	return out
}

type closer interface{ Close() error }

func closeAll(cs ...closer) {
	for _, c := range cs {
		_ = c.Close()
	}
}

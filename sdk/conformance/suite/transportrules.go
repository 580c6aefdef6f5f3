package suite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
)

// transportRules are the rules for a comm.Transport, in addition to those for any net.Conn.
var transportRules = []TransportRule{
	{
		Name:  "scheme",
		check: checkScheme,
		Why:   "Scheme must return a bare lowercase name, since addresses are built as scheme + \"://\" + address",
	},
	{
		Name:  "bind",
		check: checkBind,
		Why:   "Listen must support several concurrent listeners on the given address, each with a distinct address",
	},
	{
		Name:  "contact",
		check: checkContact,
		Why:   "Contact must return a dialable, non-wildcard address for a listener",
	},
	{
		Name:  "resolve",
		check: checkResolve,
		Why:   "Resolve must return a canonical contact address that is dialable and resolves to itself",
	},
	{
		Name:  "host",
		check: checkHost,
		Why: "Host must return the same non-empty value for two listeners on one machine, since the scheduler " +
			"uses it to find co-located workers",
	},
	{
		Name:  "bytes",
		check: checkBytes,
		Why:   "bytes must arrive unchanged and in order in both directions concurrently, for both 1 byte and 4 MiB",
	},
	{
		Name:  "close-unblocks-accept",
		check: checkCloseUnblocks,
		Why:   "closing a listener must unblock Accept with net.ErrClosed, or its server cannot stop",
	},
	{
		Name:  "closed-refuses",
		check: checkClosedRefuses,
		Why:   "a listener's address must no longer be dialable after Close",
	},
	{
		Name:  "dial-cancelled",
		check: checkDialCancelled,
		Why:   "Dial must return promptly when its context is done, and must not connect if it is already done",
	},
	{
		Name:  "close-is-eof",
		check: checkCloseIsEOF,
		Why:   "after the peer closes, Read must return the remaining data and then io.EOF",
	},
	{
		Name:  "half-close",
		check: checkHalfClose,
		Why:   "after CloseWrite, if it is supported, the peer must read io.EOF and still be able to respond",
	},
	{
		Name:  "deadlines",
		check: checkDeadlines,
		Why: "an expired deadline must unblock Read with os.ErrDeadlineExceeded, and extending it must make the " +
			"connection usable again",
	},
	{
		Name:  "many",
		check: checkManyConns,
		Why:   "200 concurrent connections must each carry their own data",
	},
}

func checkScheme(s *transportTest) {
	scheme := s.transport.Scheme()
	if scheme == "" || scheme != strings.ToLower(scheme) || strings.ContainsAny(scheme, ":/ ") {
		s.Errorf("Scheme() = %q", scheme)
	}
	if _, err := comm.NewSet(s.transport); err != nil {
		s.Errorf("comm.NewSet rejected the transport: %v", err)
	}
}

func checkBind(s *transportTest) {
	a, b := s.listen(), s.listen()
	if s.contact(a) == s.contact(b) {
		s.Errorf("two listeners have the same address %q", s.contact(a))
	}
}

func checkContact(s *transportTest) {
	ln := s.listen()
	address := s.contact(ln)
	for _, bad := range []string{"0.0.0.0", "[::]"} {
		if strings.HasPrefix(address, bad) {
			s.Errorf("Contact(%v) = %q starts with the wildcard %s", ln.Addr(), address, bad)
		}
	}

	if strings.Contains(address, "://") {
		s.Errorf("Contact(%v) = %q includes a scheme, which comm.Set adds itself", ln.Addr(), address)
	}
	s.connect(ln)
}

func checkResolve(s *transportTest) {
	ln := s.listen()
	once, err := s.transport.Resolve(s.ctx, s.contact(ln))
	if err != nil {
		s.Fatalf("Resolve(%q): %v", s.contact(ln), err)
	}

	twice, err := s.transport.Resolve(s.ctx, once)
	if err != nil || twice != once {
		s.Errorf("Resolve(%q) = %q, %v; want the same address", once, twice, err)
	}

	got := acceptOne(ln)
	conn, err := s.transport.Dial(s.ctx, once)
	if err != nil {
		s.Fatalf("Dial(%q): %v", once, err)
	}
	closeAll(conn)

	if a := <-got; a.err == nil {
		closeAll(a.conn)
	}
}

func checkHost(s *transportTest) {
	a := s.transport.Host(s.contact(s.listen()))
	b := s.transport.Host(s.contact(s.listen()))
	if a == "" || a != b {
		s.Errorf("Host returned %q and %q, want the same non-empty value", a, b)
	}
}

func checkBytes(s *transportTest) {
	near, far := s.connect(s.listen())
	for _, n := range []int{1, 4 << 20} {
		var wg sync.WaitGroup
		for _, c := range []struct{ from, to net.Conn }{{near, far}, {far, near}} {
			data := bytes.Repeat([]byte("gdask \x00\xff"), n/8+1)[:n]
			wg.Go(func() {
				if k, err := c.from.Write(data); err != nil || k != n {
					s.Errorf("Write of %d bytes: %d, %v", n, k, err)
				}
			})

			wg.Go(func() {
				got := make([]byte, n)
				if _, err := io.ReadFull(c.to, got); err != nil || !bytes.Equal(got, data) {
					s.Errorf("%d bytes did not arrive intact (error: %v)", n, err)
				}
			})
		}

		wg.Wait()
	}
}

func checkCloseUnblocks(s *transportTest) {
	ln := s.listen()
	got := acceptOne(ln)
	if err := ln.Close(); err != nil {
		s.Errorf("Close: %v", err)
	}

	select {
	case a := <-got:
		if !errors.Is(a.err, net.ErrClosed) {
			s.Errorf("Accept after Close: %v, want net.ErrClosed", a.err)
		}
	case <-time.After(s.timeout):
		s.Errorf("Accept is still blocked %v after Close", s.timeout)
	}
}

func checkClosedRefuses(s *transportTest) {
	ln := s.listen()
	address := s.contact(ln)
	closeAll(ln)
	conn, err := s.transport.Dial(s.ctx, address)
	if err == nil {
		closeAll(conn)
		s.Errorf("Dial(%q) succeeded after Close", address)
	}
}

func checkDialCancelled(s *transportTest) {
	ln := s.listen()
	ctx, cancel := context.WithCancel(s.ctx)
	cancel()

	start := time.Now()
	conn, err := s.transport.Dial(ctx, s.contact(ln))
	if err == nil {
		closeAll(conn)
		s.Errorf("Dial succeeded with a cancelled context")
	}

	if d := time.Since(start); d > s.timeout/2 {
		s.Errorf("Dial with a cancelled context took %v", d)
	}
}

func checkCloseIsEOF(s *transportTest) {
	near, far := s.connect(s.listen())
	if _, err := near.Write([]byte("last words")); err != nil {
		s.Fatalf("Write: %v", err)
	}
	closeAll(near)

	if got, err := io.ReadAll(far); err != nil || string(got) != "last words" {
		s.Errorf("ReadAll after the peer's Close: %q, %v", got, err)
	}
}

func checkHalfClose(s *transportTest) {
	near, far := s.connect(s.listen())
	half, ok := near.(interface{ CloseWrite() error })
	if !ok {
		s.Logf("%T does not implement CloseWrite, which is optional", near)
		return
	}

	if err := half.CloseWrite(); err != nil {
		s.Fatalf("CloseWrite: %v", err)
	}
	if got, err := io.ReadAll(far); err != nil || len(got) != 0 {
		s.Errorf("ReadAll after the peer's CloseWrite: %q, %v", got, err)
	}
	if _, err := far.Write([]byte("answer")); err != nil {
		s.Errorf("Write after the peer's CloseWrite: %v", err)
	}

	closeAll(far)
	if got, err := io.ReadAll(near); err != nil || string(got) != "answer" {
		s.Errorf("ReadAll after CloseWrite: %q, %v", got, err)
	}
}

func checkDeadlines(s *transportTest) {
	near, far := s.connect(s.listen())
	if err := near.SetReadDeadline(time.Now().Add(time.Millisecond)); err != nil {
		s.Fatalf("SetReadDeadline: %v", err)
	}

	_, err := near.Read(make([]byte, 1))
	var timeout net.Error
	if !errors.Is(err, os.ErrDeadlineExceeded) || !errors.As(err, &timeout) || !timeout.Timeout() {
		s.Errorf("Read past its deadline: %v, want os.ErrDeadlineExceeded as a net.Error", err)
	}
	if err := near.SetReadDeadline(time.Now().Add(s.timeout)); err != nil {
		s.Fatalf("SetReadDeadline: %v", err)
	}
	if _, err := far.Write([]byte("x")); err != nil {
		s.Fatalf("Write: %v", err)
	}
	if _, err := near.Read(make([]byte, 1)); err != nil {
		s.Errorf("Read before its new deadline: %v", err)
	}
}

func checkManyConns(s *transportTest) {
	const n = 200
	ln := s.listen()
	var servers sync.WaitGroup

	serve := func(c net.Conn) {
		defer closeAll(c)
		_, _ = io.Copy(c, c)
	}

	servers.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			servers.Go(func() { serve(c) })
		}
	})

	conns := make([]net.Conn, 0, n)
	address := s.contact(ln)
	for i := range n {
		ctx, cancel := context.WithTimeout(s.Context(), s.timeout) // s.ctx would limit all dials together
		c, err := s.transport.Dial(ctx, address)
		cancel()
		if err != nil {
			s.Errorf("Dial %d: %v", i, err)
			break
		}
		conns = append(conns, c)
	}

	for i, c := range conns {
		_ = c.SetDeadline(time.Now().Add(s.timeout))
		want := []byte{byte(i), byte(i >> 8)}
		got := make([]byte, 2)

		if _, err := c.Write(want); err != nil {
			s.Errorf("connection %d: Write: %v", i, err)
		}
		if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
			s.Errorf("connection %d: sent %v, received %v (error: %v)", i, want, got, err)
		}
	}

	for _, c := range conns {
		closeAll(c)
	}

	closeAll(ln)
	servers.Wait()
}

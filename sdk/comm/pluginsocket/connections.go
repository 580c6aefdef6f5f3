package pluginsocket

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"sync"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/tcpsocket"
	"github.com/gdask/gdask/sdk/security"
)

// dial handles a dial request.
func (s *Server) dial(ctx context.Context, r *Request) (conn net.Conn, err error) {
	defer recoverPanic(&err)

	t, err := s.transportFor(r)
	if err != nil {
		return nil, err
	}
	return t.Dial(ctx, r.Address)
}

// recoverPanic converts a panic in the protocol to an error, so that it does not crash
// the shared process.
func recoverPanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
	}
}

// listen opens a listener and sends accepted connections to the client until the client
// disconnects. ctx applies only to opening the listener.
func (s *Server) listen(ctx context.Context, c *net.UnixConn, r *Request, gone <-chan struct{}) error { //nolint:contextcheck // see above
	ln, contact, err := s.openListener(ctx, r)
	if err != nil {
		return send(c, &Answer{Error: newError(err)}, -1)
	}

	listening, stop := context.WithCancel(s.ctx)
	out := &responseWriter{conn: c, ctx: listening}
	defer out.handshakes.Wait()
	defer stop()

	out.handshakes.Go(func() {
		select {
		case <-gone:
			stop()
		case <-listening.Done():
		}
		_ = ln.Close()
	})

	if err := out.send(&Answer{Address: ln.Addr().String(), Contact: contact}); err != nil {
		_ = c.Close() // also closes gone
		return err
	}

	failures := 0
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil:
			failures = 0
			s.prepare(conn, out) //nolint:contextcheck // see above
		case errors.Is(err, net.ErrClosed), listening.Err() != nil:
			return nil
		default:
			if sendErr := out.send(&Answer{Error: newError(err)}); sendErr != nil {
				_ = c.Close()
			}
			_ = acceptBackoff.Wait(listening, failures) //nolint:contextcheck // the next attempt detects cancellation
			failures++
		}
	}
}

func (s *Server) openListener(ctx context.Context, r *Request) (ln net.Listener, contact string, err error) {
	defer recoverPanic(&err)

	t, err := s.transportFor(r)
	if err != nil {
		return nil, "", err
	}

	// The client cannot extend a relayed connection's timeout for a peer that is too busy to read.
	// It sets the timeout itself on connections that are handed over.
	if ln, err = t.Listen(tcpsocket.WithoutTimeout(ctx), r.Address); err != nil {
		return nil, "", err
	}
	if contact, err = t.Contact(ln.Addr()); err != nil {
		return nil, "", errors.Join(err, ln.Close())
	}
	return ln, contact, nil
}

// responseWriter sends the responses to a listen request.
type responseWriter struct {
	ctx        context.Context // cancelled when the listener is closed
	handshakes sync.WaitGroup  // handshakes in progress on accepted connections

	mu   sync.Mutex // held while sending a response
	conn *net.UnixConn
}

func (a *responseWriter) send(response *Answer) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return send(a.conn, response, -1)
}

// prepare performs an accepted connection's handshake, if any, and then hands it off to
// the client.
func (s *Server) prepare(conn net.Conn, out *responseWriter) {
	handOff := func() {
		out.mu.Lock()
		defer out.mu.Unlock()
		if err := s.sendConn(out.conn, conn); err != nil && s.ctx.Err() == nil {
			s.logger.Debug("failed to hand off accepted connection", "peer", conn.RemoteAddr(), "error", err)
		}
	}

	handshaker, ok := conn.(interface {
		HandshakeContext(ctx context.Context) error
	})
	if !ok {
		handOff()
		return
	}

	s.handshakes.Add(conn)
	out.handshakes.Go(func() {
		defer s.handshakes.Remove(conn) // after handOff, which blocks while the client is frozen

		ctx, cancel := context.WithTimeout(out.ctx, handshakeTimeout)
		defer cancel()

		if err := handshaker.HandshakeContext(ctx); err != nil {
			s.logger.Debug("handshake failed on accepted connection", "peer", conn.RemoteAddr(), "error", err)
			_ = conn.Close()
			return
		}
		handOff()
	})
}

// sendConn sends a connection to the client. A plain socket is passed directly, and this
// process closes its copy. Only the concrete types from package net qualify, since a type
// that embeds one may transform the bytes.
func (s *Server) sendConn(to *net.UnixConn, conn net.Conn) error {
	switch plain := conn.(type) {
	case *net.TCPConn:
		return handOver(to, plain)
	case *net.UnixConn:
		return handOver(to, plain)
	}

	ours, theirs, err := socketPair()
	if err != nil {
		closeErr := conn.Close()
		sendErr := send(to, &Answer{Error: newError(err)}, -1)
		return errors.Join(err, closeErr, sendErr)
	}
	defer closeDescriptor(theirs)

	r := &relay{peer: conn, user: ours}
	if !s.add(r) {
		return errors.Join(errors.New("plugin is shutting down"), r.Close())
	}

	response := &Answer{Connection: describe(conn)}
	response.Connection.Relayed = true
	_, response.Connection.HalfClose = conn.(halfCloser)
	response.Connection.PeerAuthenticated = security.IsAuthenticated(conn) // the client sees only the relay socket

	if err := send(to, response, theirs); err != nil {
		s.remove(r)
		return err
	}

	s.wg.Go(func() {
		defer s.remove(r)
		r.run()
	})

	return nil
}

// socket is a connection backed by a file descriptor.
type socket interface {
	net.Conn
	syscall.Conn
}

func handOver(to *net.UnixConn, conn socket) error {
	defer func() { _ = conn.Close() }()

	fd, err := duplicate(conn)
	if err != nil {
		sendErr := send(to, &Answer{Error: newError(err)}, -1)
		return errors.Join(err, sendErr)
	}
	defer closeDescriptor(fd)

	return send(to, &Answer{Connection: describe(conn)}, fd)
}

func describe(c net.Conn) *Connection {
	return &Connection{Network: c.LocalAddr().Network(), Local: c.LocalAddr().String(), Remote: c.RemoteAddr().String()}
}

package fakescheduler

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/wire"
)

// NeverReply is a reply that makes the server hang.
type NeverReply struct{}

// Delayed is a reply that is withheld until Until is closed.
type Delayed struct {
	Until <-chan struct{}
	Reply any
}

// A Server replies to requests with the result of its handler. It can stand in for a
// scheduler, peer or nanny.
type Server struct {
	Address       string
	ln            net.Listener
	ctx           context.Context
	cancel        context.CancelFunc
	accepting     sync.WaitGroup
	Conversations sync.WaitGroup // one per connection
	handle        func(c *wire.Conn, in wire.Incoming) (reply any)

	mu    sync.Mutex
	conns map[*wire.Conn]struct{}
}

// Serve starts a server that stops when the test finishes. If handle returns an error,
// the connection is closed; if it returns nil, no reply is sent.
func Serve(t *testing.T, set *comm.Set, address string, handle func(*wire.Conn, wire.Incoming) any) *Server {
	t.Helper()

	ln, err := set.Listen(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}

	s := &Server{Address: ln.ContactAddress(), ln: ln, handle: handle, conns: make(map[*wire.Conn]struct{})}
	s.ctx, s.cancel = context.WithCancel(context.Background())

	s.accepting.Go(func() {
		for {
			nc, err := ln.Accept()
			if err != nil {
				return
			}
			s.Conversations.Go(func() { s.serveConn(nc) })
		}
	})

	t.Cleanup(s.Kill)
	return s
}

func (s *Server) serveConn(nc net.Conn) {
	c, err := wire.NewConn(s.ctx, nc, wire.Settings{})
	if err != nil {
		return
	}
	defer func() { _ = c.Close() }()

	s.mu.Lock()
	dead := s.conns == nil
	if !dead {
		s.conns[c] = struct{}{}
	}
	s.mu.Unlock()

	for !dead {
		in, err := c.Recv()
		if err != nil {
			return
		}

		switch reply := s.handle(c, in).(type) {
		case nil:
		case NeverReply:
			<-s.ctx.Done()
		case error: // close the connection
			return
		case Delayed:
			<-reply.Until
			if err := c.SendValue(reply.Reply); err != nil {
				return
			}
		default:
			if err := c.SendValue(reply); err != nil {
				return
			}
		}
	}
}

// CloseConns closes all connections, simulating a process restart.
func (s *Server) CloseConns() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for c := range s.conns {
		_ = c.Close()
		delete(s.conns, c)
	}
}

// Kill stops the server and closes all its connections. It may be called more than once.
func (s *Server) Kill() {
	s.cancel()
	_ = s.ln.Close()

	s.mu.Lock()
	for c := range s.conns {
		_ = c.Close()
	}
	s.conns = nil
	s.mu.Unlock()

	s.accepting.Wait()
	s.Conversations.Wait()
}

package scheduler

import (
	"context"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// servePeer starts a fake worker or nanny and returns its address. It replies to each
// request with the result of answer, or closes the connection if that is nil.
func servePeer(t *testing.T, s *Scheduler, response func(op string) any) string {
	t.Helper()
	return serveMessages(t, s, func(m wire.Msg) any { return response(m.Op()) })
}

// serveMessages is like servePeer, but passes the whole request.
func serveMessages(t *testing.T, s *Scheduler, response func(wire.Msg) any) string {
	t.Helper()

	l, err := s.options.Transports.Listen(context.Background(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}

			wg.Go(func() {
				c, err := wire.NewConn(context.Background(), nc, wire.Settings{})
				if err != nil {
					return
				}
				defer func() { _ = c.Close() }()

				for {
					in, err := c.Recv()
					if err != nil || len(in.Msgs) == 0 {
						return
					}
					if a := response(in.Msgs[0]); a == nil || c.SendValue(a) != nil {
						return
					}
				}
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		_ = s.Close(context.Background())
		wg.Wait()
	})
	return l.ContactAddress()
}

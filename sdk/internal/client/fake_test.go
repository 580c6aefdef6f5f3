package client

import (
	"cmp"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/testing/memorynet"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds every wait in these tests.
const testTimeout = 30 * time.Second

// fakeScheduler acts as both a scheduler and a worker at the same address. The test
// supplies its responses.
type fakeScheduler struct {
	t       *testing.T
	set     *comm.Set
	l       *comm.Listener
	wg      sync.WaitGroup
	streams chan *fakeStream // one per client connection
	calls   chan fakeCall    // requests awaiting a response

	mu    sync.Mutex
	conns []net.Conn
	start wire.StreamStart // sent to clients that register
}

// fakeStream is the scheduler's end of a client's stream.
type fakeStream struct {
	id       string
	conn     *wire.Conn
	received chan wire.Msg // excludes heartbeats, and resume-client and confirm-messages unless the scheduler has an epoch
	epoch    wire.Epoch    // if zero, it answers resume-client as for an unknown client, and confirms nothing
	silent   chan struct{} // close to stop replying to heartbeats
}

type fakeCall struct {
	msg      wire.Msg
	response chan any
}

// hangUp is a response that closes the request's connection instead.
type hangUp struct{}

// newFakeScheduler starts a scheduler in memory, for a test in a synctest bubble.
func newFakeScheduler(t *testing.T) *fakeScheduler {
	t.Helper()
	return newFakeSchedulerOn(t, memorynet.Transport())
}

func newFakeSchedulerOn(t *testing.T, tcp comm.Transport) *fakeScheduler {
	t.Helper()

	set, err := comm.NewSet(tcp)
	if err != nil {
		t.Fatal(err)
	}

	l, err := set.Listen(t.Context(), "tcp://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	f := &fakeScheduler{t: t, set: set, l: l, streams: make(chan *fakeStream, 8), calls: make(chan fakeCall, 64)}
	f.wg.Go(f.accept)
	t.Cleanup(f.close)
	return f
}

func (f *fakeScheduler) close() {
	_ = f.l.Close()
	f.mu.Lock()
	for _, c := range f.conns {
		_ = c.Close()
	}
	f.mu.Unlock()

	f.wg.Wait()
}

func (f *fakeScheduler) accept() {
	for {
		nc, err := f.l.Accept()
		if err != nil {
			return
		}

		f.mu.Lock()
		f.conns = append(f.conns, nc)
		f.mu.Unlock()
		f.wg.Go(func() { f.serve(nc) })
	}
}

func (f *fakeScheduler) serve(nc net.Conn) {
	c, err := wire.NewConn(context.Background(), nc, wire.Settings{})
	if err != nil {
		return
	}
	defer func() { _ = c.Close() }()

	for {
		in, err := c.Recv()
		if err != nil {
			return
		}
		if len(in.Msgs) == 0 {
			continue // the "OK" that acknowledges a get_data response
		}

		if r, ok := in.Msgs[0].(*wire.RegisterClient); ok {
			f.stream(c, r.Client)
			return
		}

		call := fakeCall{msg: in.Msgs[0], response: make(chan any, 1)}
		f.calls <- call
		response := <-call.response
		if response == (hangUp{}) || c.SendValue(response) != nil {
			return
		}
	}
}

func (f *fakeScheduler) stream(c *wire.Conn, id string) {
	f.mu.Lock()
	start := f.start
	f.mu.Unlock()

	if c.SendBatch([]wire.Msg{&start}) != nil {
		return
	}

	s := &fakeStream{id: id, conn: c, epoch: start.Epoch, received: make(chan wire.Msg, 1024), silent: make(chan struct{})}
	f.streams <- s

	for {
		in, err := c.Recv()
		if err != nil {
			return
		}
		for _, m := range in.Msgs {
			s.handle(m)
		}
	}
}

func (s *fakeStream) handle(m wire.Msg) {
	switch m.(type) {
	case *wire.ResumeClient:
		if s.epoch.IsZero() {
			_ = s.conn.SendBatch([]wire.Msg{&wire.ClientResumed{}})
			return
		}
	case *wire.ConfirmMessages:
		if s.epoch.IsZero() {
			return
		}
	}

	if _, ok := m.(*wire.HeartbeatClient); !ok {
		s.received <- m
		return
	}

	select {
	case <-s.silent:
	default:
		_ = s.conn.SendBatch([]wire.Msg{&wire.AdjustHeartbeatInterval{Interval: 0.02}})
	}
}

func (s *fakeStream) send(t *testing.T, ms ...wire.Msg) {
	t.Helper()
	if err := s.conn.SendBatch(ms); err != nil {
		t.Fatal(err)
	}
}

// receive waits for the next message, which must be of type M.
func receive[M wire.Msg](t *testing.T, s *fakeStream) M {
	t.Helper()

	for {
		select {
		case m := <-s.received:
			if want, ok := m.(M); ok {
				return want
			}
			t.Fatalf("received %T, want %T", m, *new(M))
		case <-time.After(testTimeout):
			t.Fatalf("received nothing, want %T", *new(M))
		}
	}
}

// request waits for the next request, which must be for op.
func (f *fakeScheduler) request(op string) fakeCall {
	f.t.Helper()

	select {
	case c := <-f.calls:
		if c.msg.Op() != op {
			f.t.Fatalf("got a request for %s, want %s", c.msg.Op(), op)
		}
		return c
	case <-time.After(testTimeout):
		f.t.Fatalf("got no request for %s", op)
	}
	return fakeCall{}
}

func (f *fakeScheduler) dial(s Settings) (*Client, *fakeStream) {
	f.t.Helper()

	s.Transports = f.set
	s.DirectToWorkers = cmp.Or(s.DirectToWorkers, new(true))
	s.FetchCheckInterval = cmp.Or(s.FetchCheckInterval, time.Hour) // avoid unexpected requests on a slow machine

	c, err := Dial(f.t.Context(), f.l.ContactAddress(), s)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		_ = c.Close(ctx)
	})
	return c, <-f.streams
}

// tasks returns task definitions with the given keys.
func tasks(names ...string) []wire.TaskDef {
	defs := make([]wire.TaskDef, len(names))
	for i, n := range names {
		defs[i] = wire.TaskDef{Key: wire.StrKey(n), RunSpec: encodedInt(int64(i)), Runtime: "go"}
	}
	return defs
}

func encodedInt(n int64) wire.Opaque { return wire.Opaque{Raw: msgp.AppendInt64(nil, n)} }

// pointers returns a pointer to each element of fs.
func pointers(fs []Future) []*Future {
	out := make([]*Future, len(fs))
	for i := range fs {
		out[i] = &fs[i]
	}
	return out
}

func (f *fakeScheduler) inMemory(name string) *wire.KeyInMemory {
	return &wire.KeyInMemory{Key: wire.StrKey(name), Workers: []string{f.l.ContactAddress()}, Typename: "int", Nbytes: 8}
}

func dataReply(pairs ...any) *wire.GetDataReply {
	r := &wire.GetDataReply{Status: "OK", Data: wire.DataMap{}}
	for i := 0; i < len(pairs); i += 2 {
		r.Data = append(r.Data, wire.DataItem{Key: wire.StrKey(pairs[i].(string)), Value: encodedInt(int64(pairs[i+1].(int)))})
	}
	return r
}

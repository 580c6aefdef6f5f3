package scheduler

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"
	"go.uber.org/goleak"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/dump"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout is how long tests wait for an expected event.
const testTimeout = 30 * time.Second

// testOptions returns the options for a scheduler on the test's network.
func testOptions(t testing.TB) Options {
	t.Helper()

	transports, err := testTransports()
	if err != nil {
		t.Fatal(err)
	}

	machine := state.DefaultConfig()
	machine.Validate = true

	return Options{
		State:            &machine,
		Transports:       transports,
		Listen:           []string{"tcp://127.0.0.1:0"},
		DashboardAddress: "none",
		StateDirectory:   t.TempDir(),

		// The tests' peers have no token.
		Security: security.Options{AllowUnauthenticated: realSockets && !peeruid.IdentifiesTCP()},
	}
}

// launch starts a scheduler with testOptions. The caller must close it.
func launch(t testing.TB, change func(*Options)) *Scheduler {
	t.Helper()

	set := testOptions(t)
	if change != nil {
		change(&set)
	}

	s := newScheduler(t, set)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()

	if err := s.Start(ctx); err != nil {
		t.Fatal(err)
	}
	return s
}

// start starts a scheduler and closes it when the test finishes. Any
// logged invariant violation fails the test.
func start(t testing.TB, change func(*Options)) *Scheduler {
	t.Helper()

	s := launch(t, change)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()

		if err := s.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}

		defects := s.log.Newest(0)
		defects = slices.DeleteFunc(defects, func(line logs.Line) bool {
			return !strings.HasPrefix(line.Text, loop.MachineDefect)
		})
		if expected, _ := expectedDefects.LoadAndDelete(s); len(defects) > 0 && expected != len(defects) {
			t.Error("defects in the log:", defects)
		}
	})
	return s
}

// peer is a fake client or worker that sends and receives messages.
type peer struct {
	t      testing.TB
	s      *Scheduler
	name   string
	conn   *wire.Conn
	stream *wire.Stream
	got    chan wire.Msg
	ended  chan error

	// copies makes a worker acknowledge replication requests immediately.
	copies bool
}

// copiesOf returns the message a worker sends after replicating all requested keys.
func copiesOf(a *wire.AcquireReplicas) *wire.AddKeys {
	m := &wire.AddKeys{StimulusID: a.StimulusID}
	for _, h := range a.WhoHas {
		m.Keys = append(m.Keys, h.Key)
	}
	return m
}

func dial(t testing.TB, s *Scheduler) *wire.Conn {
	t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()

	nc, err := s.options.Transports.Dial(ctx, s.Address())
	if err != nil {
		t.Fatal(err)
	}

	c, err := wire.NewConn(ctx, nc, wire.Settings{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (p *peer) run() {
	p.stream = wire.NewStream(p.conn)
	p.got = make(chan wire.Msg, 1<<17)
	p.ended = make(chan error, 1)

	go func() {
		for {
			in, err := p.conn.Recv()
			if err != nil {
				p.ended <- err
				close(p.got)
				return
			}

			for _, m := range in.Msgs {
				if a, ok := m.(*wire.AcquireReplicas); ok && p.copies {
					p.stream.Send(copiesOf(a))
				}
				if _, ok := m.(*wire.ClaimValues); ok { // a scatter waits for this, or for the probe
					p.stream.Send(&wire.ValuesClaimed{})
				}
				if r, ok := m.(*wire.StealRequest); ok && r.StimulusID == "probe-claim" {
					p.stream.Send(&wire.StealResponse{Key: r.Key, State: "memory", StimulusID: r.StimulusID})
					continue
				}
				p.got <- m
			}
		}
	}()

	p.t.Cleanup(p.stop)
}

func (p *peer) stop() {
	p.stream.Abort()
	for range p.got { // drain until the reader exits
	}
}

func (p *peer) send(ms ...wire.Msg) { p.stream.Send(ms...) }

// next waits for a message of type T, discarding all others.
func next[T wire.Msg](p *peer) T {
	p.t.Helper()

	timeout := time.After(testTimeout)
	for {
		select {
		case m, ok := <-p.got:
			if !ok {
				var want T
				p.t.Fatalf("%s: the stream ended before a %T", p.name, want)
			}
			if m, ok := m.(T); ok {
				return m
			}
		case <-timeout:
			var want T
			p.t.Fatalf("%s: no %T within %v", p.name, want, testTimeout)
		}
	}
}

// waitClosed waits for the scheduler to close the connection.
func (p *peer) waitClosed() {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(testTimeout):
		p.t.Fatalf("%s: the connection stays open", p.name)
	}
}

func newClient(t testing.TB, s *Scheduler, id string) *peer {
	t.Helper()

	p := &peer{t: t, s: s, name: "client " + id, conn: dial(t, s)}
	if err := p.conn.Send(&wire.RegisterClient{Client: id}); err != nil {
		t.Fatal(err)
	}

	in, err := p.conn.Recv()
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := in.Msgs[0].(*wire.StreamStart); !ok || len(in.Msgs) != 1 || !in.Batch {
		t.Fatalf("the first batch is %#v, not one stream-start", in)
	}

	p.run()
	return p
}

// newWorker registers a running worker.
func newWorker(t testing.TB, s *Scheduler, address string, threads int) *peer {
	t.Helper()
	return newWorkerWith(t, s, dial(t, s), address, threads, false)
}

// newWorkerWith is like newWorker, but copies controls whether the worker acknowledges
// replication requests. With a connection from dialAsDask, it is a plugin's own implementation.
func newWorkerWith(t testing.TB, s *Scheduler, conn *wire.Conn, address string, threads int, copies bool) *peer {
	t.Helper()

	p, reply := registerWith(t, s, conn, copies, &wire.RegisterWorker{
		Address:        address,
		Status:         "running",
		NThreads:       threads,
		Name:           wire.StringOpaque("name of " + address),
		Runtimes:       []string{"go"},
		MemoryLimit:    1 << 30,
		LocalDirectory: "/tmp",
		ServerID:       address,
	})

	if got := reply["status"]; got != "OK" {
		t.Fatalf("registration: %v", reply)
	}
	return p
}

func register(t testing.TB, s *Scheduler, m *wire.RegisterWorker) (*peer, map[string]any) {
	t.Helper()
	return registerWith(t, s, dial(t, s), false, m)
}

func registerWith(t testing.TB, s *Scheduler, conn *wire.Conn, copies bool, m *wire.RegisterWorker) (*peer, map[string]any) {
	t.Helper()

	p := &peer{t: t, s: s, name: "worker " + m.Address, conn: conn, copies: copies}
	if err := p.conn.Send(m); err != nil {
		t.Fatal(err)
	}

	in, err := p.conn.Recv()
	if err != nil {
		t.Fatal(err)
	}
	if len(in.Msgs) > 0 {
		t.Fatalf("the first answer to a worker is a batch: %#v", in.Msgs)
	}

	reply, _ := decode(t, in.Raw).(map[string]any)
	p.run()
	return p, reply
}

// decode decodes a response into maps, slices and scalars.
func decode(t testing.TB, o wire.Opaque) any {
	t.Helper()
	v, err := dump.Decode(message.Encode(o).Raw)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// request sends a single request on a new connection.
func request(t testing.TB, s *Scheduler, op string, fields ...any) (any, error) {
	t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()

	pool := wire.NewPool(s.options.Transports.Dial, wire.Settings{}, 0)
	defer func() { _ = pool.Close() }()

	m, err := wire.NewRequest(op, fields...)
	if err != nil {
		return nil, err
	}

	o, err := pool.CallRaw(ctx, s.Address(), m)
	if err != nil {
		return nil, err
	}
	return decode(t, o), nil
}

func mustRequest(t testing.TB, s *Scheduler, op string, fields ...any) any {
	t.Helper()
	v, err := request(t, s, op, fields...)
	if err != nil {
		t.Fatalf("%s: %v", op, err)
	}
	return v
}

// noop returns a task for Go workers.
func noop(key string, dependencies ...string) wire.TaskDef {
	d := wire.TaskDef{Key: wire.StrKey(key), RunSpec: wire.StringOpaque("spec of " + key), Runtime: "go"}
	for _, k := range dependencies {
		d.Dependencies = append(d.Dependencies, wire.StrKey(k))
	}
	return d
}

func keysOf(names ...string) []wire.Key {
	ks := make([]wire.Key, len(names))
	for i, n := range names {
		ks[i] = wire.StrKey(n)
	}
	return ks
}

// finish returns a successful reply to compute-task.
func finish(m *wire.ComputeTask) *wire.TaskFinished {
	return &wire.TaskFinished{
		Key:      m.Key,
		RunID:    m.RunID,
		Nbytes:   28,
		Typename: "int",
		Status:   "OK",
		Thread:   wire.Opaque{Raw: msgp.AppendInt(nil, 1)},
	}
}

// eventually polls ok on the loop until it returns true.
func eventually(t testing.TB, s *Scheduler, what string, ok func() bool) {
	t.Helper()
	// The shorter deadline keeps a 30-second default, such as ClientGrace, from satisfying ok.
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()

	testprofile.Eventually(t, what, func() bool {
		var done bool
		err := s.loop.Do(ctx, func() { done = ok() })
		if err != nil || ctx.Err() != nil {
			t.Fatalf("waiting for %s: %v", what, errors.Join(err, ctx.Err()))
		}
		return done
	})
}

// memory is an in-process transport that passes values by reference.
var memory = &memoryTransport{listeners: map[string]*memoryListener{}}

type memoryTransport struct {
	mu        sync.Mutex
	next      int
	listeners map[string]*memoryListener
}

func (m *memoryTransport) Scheme() string { return "memory" }

func (m *memoryTransport) Listen(context.Context, string) (net.Listener, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.next++
	l := &memoryListener{
		addr:   memoryAddr(fmt.Sprint("host/", m.next)),
		conns:  make(chan net.Conn, 16),
		closed: make(chan struct{}),
	}
	m.listeners[string(l.addr)] = l
	return l, nil
}

func (m *memoryTransport) Dial(ctx context.Context, address string) (net.Conn, error) {
	near, far := net.Pipe()
	there := make(chan any, 1024)
	back := make(chan any, 1024)
	a := &memoryConn{Conn: near, in: back, out: there, done: make(chan struct{})}
	b := &memoryConn{Conn: far, in: there, out: back, done: make(chan struct{})}
	a.peer, b.peer = b, a
	return m.connect(ctx, address, a, b)
}

// connect passes b to the listener at address and returns a.
func (m *memoryTransport) connect(ctx context.Context, address string, a, b net.Conn) (net.Conn, error) {
	m.mu.Lock()
	l := m.listeners[address]
	m.mu.Unlock()

	if l == nil {
		return nil, errors.New("no listener at " + address)
	}

	select {
	case l.conns <- b:
		return a, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m *memoryTransport) Resolve(_ context.Context, address string) (string, error) {
	return address, nil
}
func (m *memoryTransport) Contact(a net.Addr) (string, error) { return a.String(), nil }
func (m *memoryTransport) Host(string) string                 { return "host" }

type memoryAddr string

func (a memoryAddr) Network() string { return "memory" }
func (a memoryAddr) String() string  { return string(a) }

type memoryListener struct {
	addr   memoryAddr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
func (l *memoryListener) Addr() net.Addr { return l.addr }

type memoryConn struct {
	net.Conn
	in   <-chan any
	out  chan<- any
	peer *memoryConn
	done chan struct{}
	once sync.Once
}

func (c *memoryConn) SendValue(v any) error {
	select {
	case <-c.done:
		return net.ErrClosed
	case <-c.peer.done:
		return io.ErrClosedPipe
	case c.out <- v:
		return nil
	}
}

func (c *memoryConn) RecvValue() (any, error) {
	select {
	case v := <-c.in:
		return v, nil
	default:
	}

	select {
	case v := <-c.in:
		return v, nil
	case <-c.done:
		return nil, net.ErrClosed
	case <-c.peer.done:
		return nil, io.EOF
	}
}

func (c *memoryConn) Close() error {
	c.once.Do(func() { close(c.done) })
	return c.Conn.Close()
}

// expectedDefects maps each scheduler to the number of defects its test triggered deliberately.
var expectedDefects sync.Map

// expectDefects checks that the most recent log lines match want. Any other logged defect
// fails the test during cleanup.
func expectDefects(t *testing.T, s *Scheduler, want ...string) {
	t.Helper()

	lines := s.log.Newest(0)
	for i, text := range want {
		line := lines[len(want)-1-i]
		if line.Level != "ERROR" || !strings.HasPrefix(line.Text, loop.MachineDefect) || !strings.Contains(line.Text, text) {
			t.Errorf("logged %v, want %q", line, text)
		}
	}
	expectedDefects.Store(s, len(want))
}

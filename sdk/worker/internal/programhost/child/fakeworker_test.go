package child

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout is how long a test waits for the program host.
const testTimeout = 30 * time.Second

// fakeWorker implements the worker's side of the contract for an in-process program host.
type fakeWorker struct {
	t         testing.TB
	registry  *task.Registry
	listener  net.Listener
	control   *wire.Conn
	work      *wire.Conn
	hello     *programhost.Hello
	ended     chan error // receives the result of Serve
	lastID    uint64
	requests  chan *programhost.Request // requests from the program host
	responses chan *programhost.Answer
	shares    bool // use shared memory for large values, unlike older workers
}

// startProgramHost starts a program host with the given functions and stops it when the
// test finishes.
func startProgramHost(t testing.TB, functions map[string]any) *fakeWorker {
	t.Helper()
	return startProgramHostOf(t, functions, true)
}

// startProgramHostOf is like startProgramHost but controls whether the worker supports
// shared memory.
func startProgramHostOf(t testing.TB, functions map[string]any, shares bool) *fakeWorker {
	t.Helper()

	w := &fakeWorker{
		shares:    shares,
		t:         t,
		registry:  task.NewRegistry(),
		ended:     make(chan error, 1),
		requests:  make(chan *programhost.Request, 100),
		responses: make(chan *programhost.Answer, 100),
	}

	for name, f := range functions {
		if err := w.registry.Register(name, f); err != nil {
			t.Fatal(err)
		}
	}

	transports, err := comm.NewSet(comm.TCP())
	if err != nil {
		t.Fatal(err)
	}

	socket := filepath.Join(t.TempDir(), "s")
	if w.listener, err = net.Listen("unix", socket); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		w.ended <- Serve(ctx, Settings{Socket: socket, Token: "secret", Registry: w.registry, Transports: transports})
	}()
	t.Cleanup(func() {
		cancel()
		_ = w.listener.Close()
		<-w.ended
	})

	w.control, w.hello = w.accept()

	w.send(w.control, &programhost.ToHost{Welcome: &programhost.Welcome{
		Version:        programhost.Version,
		Worker:         "tcp://127.0.0.1:1",
		Name:           "w1",
		Scheduler:      "tcp://127.0.0.1:2",
		LocalDirectory: "/tmp/w1",
		Threads:        3,
		Connections:    1,
		LogLevel:       "debug",
		SharedMemory:   shares,
	}})

	w.work, _ = w.accept()
	go w.readControl()
	return w
}

// accept accepts the next connection from the program host.
func (w *fakeWorker) accept() (*wire.Conn, *programhost.Hello) {
	w.t.Helper()

	nc, err := w.listener.Accept()
	if err != nil {
		w.t.Fatal(err)
	}

	c := wire.NewPlainConn(nc, wire.Settings{})
	w.t.Cleanup(func() { _ = c.Close() })

	m := w.receive(c)
	if m.Hello == nil || m.Hello.Token != "secret" {
		w.t.Fatalf("the first message is %+v, want a hello with the token", m)
	}
	if m.Hello.SharedMemory && w.shares {
		c.ShareMemory()
	}
	return c, m.Hello
}

func (w *fakeWorker) send(c *wire.Conn, m *programhost.ToHost) {
	w.t.Helper()
	if err := c.SendValue(m); err != nil {
		w.t.Fatal(err)
	}
}

func (w *fakeWorker) receive(c *wire.Conn) *programhost.ToWorker {
	w.t.Helper()

	timeout := time.AfterFunc(testTimeout, func() { _ = c.Close() })
	defer timeout.Stop()

	m := new(programhost.ToWorker)
	if err := c.RecvValue(m); err != nil {
		w.t.Fatal(err)
	}
	return m
}

// readControl dispatches the messages received on the control connection.
func (w *fakeWorker) readControl() {
	for {
		m := new(programhost.ToWorker)
		if w.control.RecvValue(m) != nil {
			return
		}
		if m.Request != nil {
			w.requests <- m.Request
		}
		if m.Answer != nil {
			w.responses <- m.Answer
		}
	}
}

// run builds a run of the named function. The arguments may contain references.
func (w *fakeWorker) run(name string, args ...any) programhost.Run {
	w.t.Helper()

	call, err := w.registry.Lookup(name).NewCall(args...)
	if err != nil {
		w.t.Fatal(err)
	}

	spec, err := call.Encode()
	if err != nil {
		w.t.Fatal(err)
	}

	w.lastID++
	return programhost.Run{ID: w.lastID, Key: wire.StrKey(name + string(rune('0'+w.lastID))), Call: spec}
}

// results sends runs and waits for all of their results.
func (w *fakeWorker) results(runs ...programhost.Run) map[uint64]programhost.Result {
	w.t.Helper()
	w.send(w.work, &programhost.ToHost{Runs: runs})
	return w.finalResults(len(runs))
}

// finalResults receives the final results of n runs.
func (w *fakeWorker) finalResults(n int) map[uint64]programhost.Result {
	w.t.Helper()

	all := map[uint64]programhost.Result{}
	for len(all) < n {
		for _, r := range w.receive(w.work).Results {
			if r.Outcome != programhost.Seceded {
				all[r.Run] = r
			}
		}
	}
	return all
}

// result is like results for a single run.
func (w *fakeWorker) result(run programhost.Run) programhost.Result {
	w.t.Helper()
	return w.results(run)[run.ID]
}

// fetch returns the value for handle.
func fetch[V any](w *fakeWorker, handle uint64) V {
	w.t.Helper()

	w.send(w.work, &programhost.ToHost{Get: []uint64{handle}})
	m := w.receive(w.work)
	if len(m.Values) != 1 || m.Values[0].Error != "" {
		w.t.Fatalf("got %+v", m)
	}
	return decode[V](w.t, m.Values[0].Value)
}

func decode[V any](t testing.TB, o wire.Opaque) V {
	t.Helper()
	v, err := task.DecodeValue(o, reflect.TypeFor[V]())
	if err != nil {
		t.Fatal(err)
	}
	return v.(V)
}

// request sends a request to the program host and waits for the response.
func (w *fakeWorker) request(op string, body wire.Opaque) (wire.Opaque, error) {
	w.t.Helper()

	w.lastID++
	w.send(w.control, &programhost.ToHost{Request: &programhost.Request{ID: w.lastID, Op: op, Body: body}})

	select {
	case a := <-w.responses:
		if a.ID != w.lastID {
			w.t.Fatalf("got an answer to request %d, want %d", a.ID, w.lastID)
		}
		if a.Error != "" {
			return a.Body, errors.New(a.Error)
		}
		return a.Body, nil
	case <-time.After(testTimeout):
		w.t.Fatalf("the program host has not answered %s", op)
		return wire.Opaque{}, nil
	}
}

// nextRequest waits for a request from the program host.
func (w *fakeWorker) nextRequest(op string) *programhost.Request {
	w.t.Helper()

	select {
	case r := <-w.requests:
		if r.Op != op {
			w.t.Fatalf("the program host asks for %s, want %s", r.Op, op)
		}
		return r
	case <-time.After(testTimeout):
		w.t.Fatalf("the program host has not asked for %s", op)
		return nil
	}
}

package engine

import (
	"bytes"
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
)

// daskScheduler starts a server that replays a handshake recorded from distributed. It
// returns the server's address and a channel that yields the bytes received on each
// connection.
func daskScheduler(t *testing.T) (address string, received chan []byte) {
	t.Helper()

	handshake, err := os.ReadFile("../../../wire/testdata/golden/handshake.bin")
	if err != nil {
		t.Fatal(err)
	}

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	received = make(chan []byte, 100)

	var wg sync.WaitGroup
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			wg.Go(func() {
				defer c.Close()

				_, _ = c.Write(handshake)

				var got bytes.Buffer
				for b := make([]byte, 4096); !bytes.Contains(got.Bytes(), []byte("register-worker")); {
					n, err := c.Read(b)
					got.Write(b[:n])
					if err != nil {
						break
					}
				}
				received <- got.Bytes()
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	return "tcp://" + l.Addr().String(), received
}

// A Dask scheduler would send Python tasks to a Go-only worker, and they would all fail.
func TestDaskScheduler_PythonWorkersOnly(t *testing.T) {
	address, received := daskScheduler(t)
	start := func(runtimes ...string) error {
		ctx, cancel := context.WithTimeout(t.Context(), fakescheduler.Timeout)
		defer cancel()

		joined := make(chan error, 1)
		var s Settings
		if runtimes != nil {
			s = withPython()
			s.Python.Required = false // a Dask scheduler is what makes it necessary
		}

		s.StartOptions = startOptions(address, t.TempDir())
		s.Transports = tcpTransport(t)

		go func() {
			_, err := Start(ctx, s)
			joined <- err
		}()

		if runtimes == nil {
			return <-joined
		}
		if got := <-received; !bytes.Contains(got, []byte("register-worker")) {
			t.Errorf("a worker for %v sent %q", runtimes, got)
		}

		cancel()
		return <-joined
	}

	err := start()
	if err == nil || !strings.Contains(err.Error(), "gdask worker --worker-class=python") || !wire.IsFinal(err) {
		t.Errorf("got %v", err)
	}
	if got := <-received; bytes.Contains(got, []byte("register-worker")) || len(received) > 0 {
		t.Errorf("it registers, or tries %d times more", len(received))
	}
	if err := start("go", "python"); err == nil || strings.Contains(err.Error(), "worker-class") {
		t.Errorf("got %v", err)
	}
}

// The expected fields are the required parameters of the handlers in Dask's scheduler.
func TestDaskScheduler_RequiredFields(t *testing.T) {
	k := wire.StrKey("x")
	messages := []wire.Msg{
		&wire.TaskFinished{Key: k}, &wire.TaskErred{Key: k, ExceptionText: "no luck"}, &wire.ReleaseWorkerData{Key: k}, &wire.AddKeys{Keys: []wire.Key{k}},
		&wire.LongRunning{Key: k}, &wire.Reschedule{Key: k, Death: &wire.WorkerDeath{}},
		&wire.RequestRefreshWhoHas{}, &wire.StealResponse{Key: k}, &wire.WorkerStatusChange{},
	}

	required := []string{
		"key run_id metadata nbytes type typename startstops stimulus_id", "key run_id exception traceback exception_text traceback_text stimulus_id",
		"key stimulus_id", "keys stimulus_id", "key run_id compute_duration stimulus_id", "key stimulus_id",
		"keys stimulus_id", "key state stimulus_id", "status stimulus_id",
	}

	adaptForDask(messages)

	for i, m := range messages {
		o, err := wire.MapOf(m)
		if err != nil {
			t.Fatal(err)
		}

		for name := range strings.FieldsSeq(required[i]) {
			if _, ok := o.Field(name); !ok {
				t.Errorf("%s has no %s", m.Op(), name)
			}
		}
		if _, ok := o.Field("gdask_death"); ok {
			t.Errorf("%s has a field that Dask does not know", m.Op())
		}
	}

	o, _ := wire.MapOf(messages[1])
	if e, _ := o.Field("exception"); !strings.Contains(string(e.Raw), "RuntimeError") ||
		!strings.Contains(string(e.Raw), "no luck") {
		t.Errorf("the exception is %q", e.Raw)
	}

	o, _ = wire.MapOf(messages[7])
	if s, _ := o.Field("state"); !s.IsNil() {
		t.Errorf("the state of an unknown task is %q, want None", s.Raw)
	}
}

func TestDaskScheduler_OmitsRetireTimeout(t *testing.T) {
	for gdask, want := range map[bool]bool{true: true, false: false} {
		m, err := retireRequest(t.Context(), "tcp://w:1", gdask)
		if err != nil {
			t.Fatal(err)
		}

		o, _ := wire.MapOf(m)
		if _, has := o.Field("timeout"); has != want {
			t.Errorf("gdask %v: timeout %v", gdask, has)
		}
	}
}

package engine

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/fakescheduler"
	"github.com/gdask/gdask/sdk/worker/options"
)

// The test binary doubles as the program host used in program_hosts_test.go.
func TestMain(m *testing.M) {
	if os.Getenv(programhost.SocketEnv) != "" {
		if len(os.Args) > 1 && os.Args[1] == pythonArgument {
			runPython()
		} else {
			runProgram()
		}
		return
	}

	_ = os.Setenv("GORACE", "atexit_sleep_ms=0") // otherwise each program host takes a second to exit
	goleak.VerifyTestMain(m)
}

// scheduler is a fake scheduler that can start workers.
type scheduler struct {
	*fakescheduler.Scheduler
	t   *testing.T
	set *comm.Set
}

func newScheduler(t *testing.T, set *comm.Set) scheduler {
	t.Helper()
	return schedulerAt(t, set, set.Default()+"://127.0.0.1:0")
}

func schedulerAt(t *testing.T, set *comm.Set, address string) scheduler {
	t.Helper()
	return scheduler{fakescheduler.New(t, set, address), t, set}
}

// startOptions returns options for a worker with the given scheduler and local directory.
func startOptions(scheduler, directory string) options.StartOptions {
	o := options.StartOptions{Scheduler: scheduler, Options: options.Options{LocalDirectory: directory}}
	o.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the fake scheduler has no token
	return o
}

// start starts a worker and stops it when the test finishes.
func (s scheduler) start(set Settings) (*Worker, *fakescheduler.Session) {
	s.t.Helper()

	set.Scheduler = s.Address
	set.Transports = s.set
	set.Security.AllowUnauthenticated = !peeruid.IdentifiesTCP() // the fake scheduler has no token
	if set.LocalDirectory == "" {
		set.LocalDirectory = s.t.TempDir()
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), fakescheduler.Timeout)
	defer cancel()

	w, err := Start(ctx, set)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), fakescheduler.Timeout)
		defer cancel()
		if err := w.Stop(ctx, "end of the test"); err != nil {
			s.t.Error(err)
		}
	})
	return w, s.NextSession()
}

// waitStopped waits for the worker to exit.
func waitStopped(t *testing.T, w *Worker) {
	t.Helper()
	select {
	case <-w.Done():
	case <-time.After(fakescheduler.Timeout):
		t.Fatalf("the worker does not end; it is %s", w.Status())
	}
}

func isEmpty(t *testing.T, dir string) bool {
	t.Helper()
	es, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(es) == 0
}

func hasOp(ms []wire.Msg, op string) bool {
	for _, m := range ms {
		if m.Op() == op {
			return true
		}
	}
	return false
}

// compute returns a compute-task message for key.
func compute(key string, deps ...wire.KeyAddress) *wire.ComputeTask {
	return &wire.ComputeTask{Key: wire.StrKey(key), RunID: 1, Runtime: exec.RuntimeGo, WhoHas: deps}
}

// heldBy pairs key with the workers that hold it.
func heldBy(key string, addresses ...string) wire.KeyAddress {
	return wire.KeyAddress{Key: wire.StrKey(key), Addresses: addresses}
}

// runTasks runs tasks sequentially.
func runTasks(t *testing.T, ss *fakescheduler.Session, keys ...string) {
	t.Helper()
	for _, k := range keys {
		ss.Send(compute(k))
		waitFinished(t, ss, k)
	}
	synctest.Wait()
}

// waitFailed waits for the next task failure and checks that it is for key.
func waitFailed(t *testing.T, ss *fakescheduler.Session, key string) *wire.TaskErred {
	t.Helper()
	m := fakescheduler.Receive[*wire.TaskErred](ss)
	if m.Key.String() != key || m.Status != "error" {
		t.Fatalf("got %+v, want the error of %s", m, key)
	}
	return m
}

// waitFinished waits for the next task to finish and checks that it is key.
func waitFinished(t *testing.T, ss *fakescheduler.Session, key string) *wire.TaskFinished {
	t.Helper()
	m := fakescheduler.Receive[*wire.TaskFinished](ss)
	if m.Key.String() != key || m.Status != "OK" {
		t.Fatalf("got %+v, want the result of %s", m, key)
	}
	return m
}

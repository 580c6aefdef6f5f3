package scheduler

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// fakePlanner plans shuffles with one partition per worker.
type fakePlanner struct{ plans []*graph.ShuffleRequest }

func (*fakePlanner) Read(context.Context, *wire.UpdateGraph) ([]wire.TaskDef, error) {
	return nil, errors.New("not used")
}

func (f *fakePlanner) NewShuffleRun(_ context.Context, r *graph.ShuffleRequest) (*graph.ShuffleRun, error) {
	f.plans = append(f.plans, r)
	return &graph.ShuffleRun{RunSpec: wire.StringOpaque("spec of the run"), OutputWorkers: r.Workers}, nil
}

// shuffling is a scheduler with two workers, the first of which is running an input of
// shuffle "s".
type shuffling struct {
	*Scheduler
	planner *fakePlanner
	client  *peer
	servers [2]*dataServer
	workers [2]*peer
}

func startShuffle(t *testing.T) *shuffling {
	t.Helper()

	f := &shuffling{planner: &fakePlanner{}}
	f.Scheduler = start(t, func(o *Options) { o.GraphReader = f.planner })

	for i := range f.workers {
		f.servers[i], f.workers[i] = serveData(t, f.Scheduler, nil)
		f.servers[i].inputsDone = func() any { return nil }
	}

	f.client = newClient(t, f.Scheduler, "c")
	f.client.send(&wire.UpdateGraph{
		Keys:  keysOf("out"),
		Tasks: []wire.TaskDef{noop("in"), noop("shuffle-barrier-s", "in"), noop("out", "shuffle-barrier-s")},
	})
	eventually(t, f.Scheduler, "the input runs", func() bool {
		in, _ := f.loop.Machine().State(wire.StrKey("in"))
		return in == state.Processing
	})
	return f
}

func (f *shuffling) address(i int) string { return f.servers[i].l.ContactAddress() }

// ask sends a request for shuffle "s". It returns the response status and either the run
// spec or the error.
func (f *shuffling) ask(t *testing.T, op string, fields ...any) (status, text string) {
	t.Helper()

	m, err := wire.NewRequest(op, append(fields, "reply", true)...)
	if err != nil {
		t.Fatal(err)
	}

	c := dial(t, f.Scheduler)
	if err := c.Send(m); err != nil {
		t.Fatal(err)
	}

	in, err := c.Recv()
	if err != nil {
		t.Fatal(err)
	}

	response, err := message.SplitMap(in.Raw)
	if err != nil {
		t.Fatal(err)
	}

	status = message.Text(response["status"])
	if status != "error" {
		return status, message.Text(response["run_spec"])
	}

	exception := pickle.Inspect([]byte(message.Text(response["exception"])))
	return status, exception.Class + ": " + exception.Text
}

func TestShuffle_WorkersShareRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startShuffle(t)
		const inconsistent = "distributed.shuffle._exceptions.P2PConsistencyError: "
		if status, text := f.ask(t, "shuffle_get", "id", "s", "worker", f.address(0)); status != "error" ||
			!strings.HasPrefix(text, inconsistent) {
			t.Errorf("before the start: %s %s", status, text)
		}

		for i := range f.workers {
			if status, text := f.ask(t, "shuffle_get_or_create", "shuffle_id", "s", "key", "in", "worker", f.address(i)); status != "OK" || text != "spec of the run" {
				t.Errorf("worker %d: %s %s", i, status, text)
			}
		}
		if len(f.planner.plans) != 1 || f.planner.plans[0].RunID != 1 || len(f.planner.plans[0].Workers) != 2 {
			t.Errorf("plans: %+v", f.planner.plans)
		}
		if status, text := f.ask(t, "shuffle_get", "id", "s", "worker", "tcp://127.0.0.1:1"); status != "error" ||
			!strings.Contains(text, "unknown worker") {
			t.Errorf("a stranger: %s %s", status, text)
		}
		if status, _ := f.ask(t, "shuffle_restrict_task", "id", "s", "run_id", 1, "key", "out", "worker", f.address(1)); status != "OK" {
			t.Errorf("restrict: %s", status)
		}

		if status, text := f.ask(t, "shuffle_restrict_task", "id", "s", "run_id", 2, "key", "out",
			"worker", f.address(1)); status != "error" || !strings.HasPrefix(text, inconsistent) {
			t.Errorf("restrict in another run: %s %s", status, text)
		}
		if status, text := f.ask(t, "shuffle_get_or_create", "shuffle_id", "other", "key", "in",
			"worker", f.address(0)); status != "error" || !strings.Contains(text, "barrier task") {
			t.Errorf("an unknown shuffle: %s %s", status, text)
		}
	})
}

func TestShuffle_BarrierWaitsForAllWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startShuffle(t)
		f.ask(t, "shuffle_get_or_create", "shuffle_id", "s", "key", "in", "worker", f.address(0))

		requested := 0
		f.servers[1].inputsDone = func() any {
			requested++
			if requested < 3 { // another worker is unreachable at first
				return message.Failure(message.PythonError("OSError", "connection reset"))
			}
			return nil
		}

		mustRequest(t, f.Scheduler, "shuffle_barrier", "id", "s", "run_id", 1, "consistent", true)
		if requested != 3 {
			t.Errorf("asked %d times", requested)
		}

		f.servers[1].inputsDone = func() any { return message.Failure(message.PythonError("ValueError", "broken data")) }
		if _, err := request(t, f.Scheduler, "shuffle_barrier", "id", "s", "run_id", 1, "consistent", true); err == nil ||
			!strings.Contains(err.Error(), "broken data") {
			t.Errorf("got %v", err)
		}
		if _, err := request(t, f.Scheduler, "shuffle_barrier", "id", "s", "run_id", 2, "consistent", true); err == nil ||
			!strings.Contains(err.Error(), "no longer active") {
			t.Errorf("another run: %v", err)
		}

		mustRequest(t, f.Scheduler, "shuffle_barrier", "id", "s", "run_id", 1, "consistent", false)
		for _, w := range f.workers {
			if m := next[*wire.ShuffleFail](w); m.ShuffleID != "s" || m.RunID != 1 {
				t.Errorf("told %+v", m)
			}
		}
	})
}

// Even if another worker hangs, cancelling the graph must free the requesting worker's thread.
func TestShuffle_BarrierAbortsWithRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startShuffle(t)
		f.ask(t, "shuffle_get_or_create", "shuffle_id", "s", "key", "in", "worker", f.address(0))

		frozen := make(chan struct{})
		thaw := make(chan struct{})
		f.servers[1].inputsDone = func() any {
			close(frozen)
			<-thaw
			return nil
		}
		defer close(thaw)

		done := make(chan error, 1)
		go func() {
			_, err := request(t, f.Scheduler, "shuffle_barrier", "id", "s", "run_id", 1, "consistent", true)
			done <- err
		}()

		<-frozen
		f.client.send(&wire.ClientReleasesKeys{Keys: keysOf("out")})
		if err := <-done; err == nil || !strings.Contains(err.Error(), "no longer active") {
			t.Errorf("got %v", err)
		}
	})
}

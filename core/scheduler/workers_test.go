package scheduler

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestRegisterWorker_DuplicateAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s := start(t, nil)

		registration := func(process string) *wire.RegisterWorker {
			return &wire.RegisterWorker{
				Address:  address,
				Status:   "running",
				NThreads: 1,
				Name:     wire.StringOpaque(process),
				Runtimes: []string{"go"},
				ServerID: process,
			}
		}

		first, _ := register(t, s, registration("first"))
		_, reply := register(t, s, registration("second"))
		if text, _ := reply["message"].(string); reply["status"] != "error" || !strings.Contains(text, address) ||
			!strings.Contains(text, "first") {
			t.Errorf("the second worker was answered %v", reply)
		}

		back, reply := register(t, s, registration("first"))
		if reply["status"] != "OK" {
			t.Fatalf("the first worker came back and was answered %v", reply)
		}

		first.waitClosed() // the old connection
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("x")}, Keys: keysOf("x")})
		back.send(finish(next[*wire.ComputeTask](back)))
		next[*wire.KeyInMemory](c)
		back.stop()

		eventually(t, s, "the first worker is gone", func() bool { return s.loop.Session().NumWorkers() == 0 })
		if _, reply := register(t, s, registration("second")); reply["status"] != "OK" {
			t.Errorf("the address is free, and the second worker was answered %v", reply)
		}
	})
}

func TestRegisterWorker_ReusesClosingAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "tcp://127.0.0.1:1001"
		s := start(t, nil)
		old := newWorker(t, s, address, 1)

		if err := s.loop.Do(t.Context(), func() { s.loop.Session().Worker(address).ExpectedExit = true }); err != nil {
			t.Fatal(err)
		}

		_, reply := register(t, s, &wire.RegisterWorker{
			Address:  address,
			Status:   "running",
			NThreads: 1,
			Runtimes: []string{"go"},
			ServerID: "new",
		})
		if reply["status"] != "OK" {
			t.Errorf("the new worker was answered %v", reply)
		}
		old.waitClosed()
	})
}

// A worker reports that it is ready shortly after joining.
func TestRegisterWorker_ReadyAfterReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()

		w, _ := register(t, s, &wire.RegisterWorker{Address: "memory://late", Status: "init", NThreads: 1})
		await := func(want string) {
			t.Helper()

			for {
				workers, changed, err := s.Workers(ctx)
				if fmt.Sprint(workers) == want {
					return
				}
				if err != nil {
					t.Fatalf("%v, %v, want %s", workers, err, want)
				}

				select {
				case <-changed:
				case <-ctx.Done():
					t.Fatalf("%v, want %s", workers, want)
				}
			}
		}

		await("[{memory://late memory://late 0 false false 0 false}]")
		w.send(&wire.WorkerStatusChange{Status: "running"})
		await("[{memory://late memory://late 0 true false 0 false}]")
		w.stop()
		await("[]")
	})
}

// The busy worker agrees to give up the task.
func TestSteal_FromBusyWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(set *Options) {
			withDashboard(set)
			set.State.WorkerSaturation = math.Inf(1)
			set.State.WorkStealingInterval = time.Millisecond
		})

		busy := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{noop("a"), noop("b"), noop("x")}, Keys: keysOf("a", "b", "x")})

		for range 3 {
			next[*wire.ComputeTask](busy)
		}

		idle := newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		r := next[*wire.StealRequest](busy)
		busy.send(&wire.StealResponse{Key: r.Key, State: "ready", StimulusID: r.StimulusID})

		m := next[*wire.ComputeTask](idle)
		if m.Key != r.Key {
			t.Fatalf("%v was given up, %v is to be run", r.Key, m.Key)
		}

		idle.send(finish(m))
		if got := next[*wire.KeyInMemory](c); got.Key != r.Key {
			t.Errorf("%v in memory", got.Key)
		}

		_, body := get(t, s, "/metrics")
		for _, want := range []string{
			`dask_stealing_request_count_total{cost_multiplier="1.0"}`, `dask_stealing_request_cost_total{cost_multiplier="1.03125"} 0`,
			`dask_stealing_request_count_total{cost_multiplier="257.0"} 0`,
		} {
			if !strings.Contains(body, want) {
				t.Errorf("no %q in\n%s", want, body)
			}
		}

		if strings.Contains(body, `dask_stealing_request_count_total{cost_multiplier="1.0"} 0`) {
			t.Error("the request was not counted")
		}
	})
}

func TestRetire_SchedulerSelectsWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		const one, two = "tcp://127.0.0.1:1001", "tcp://127.0.0.1:1002"
		busy := newWorker(t, s, one, 1)
		newWorker(t, s, two, 1)

		c := newClient(t, s, "c")
		x := noop("x")
		x.Workers = []string{one}
		c.send(&wire.UpdateGraph{Tasks: []wire.TaskDef{x}, Keys: keysOf("x")})
		next[*wire.ComputeTask](busy)

		for name, q := range map[string]struct {
			fields []any
			want   []any
		}{
			"idle ones":        {nil, []any{two}},
			"by name":          {[]any{"attribute", "name"}, []any{"name of " + two}},
			"one":              {[]any{"n", 1}, []any{two}},
			"down to a target": {[]any{"target", 1}, []any{two}},
			"below none":       {[]any{"target", 5}, []any{}},
			"all but":          {[]any{"n", 2, "minimum", 2}, []any{}},
			"all":              {[]any{"n", 2}, []any{two, one}},
		} {
			if got := mustRequest(t, s, "workers_to_close", q.fields...); len(got.([]any)) != len(q.want) ||
				(name != "all" && fmt.Sprint(got) != fmt.Sprint(q.want)) {
				t.Errorf("%s: %v, want %v", name, got, q.want)
			}
		}

		for _, name := range []string{"attribute", "key"} {
			if _, err := request(t, s, "workers_to_close", name, "colour"); err == nil {
				t.Errorf("%s is accepted", name)
			}
		}

		gone, _ := mustRequest(t, s, "retire_workers").(map[string]any)
		if gone[two] == nil || len(gone) != 1 {
			t.Errorf("retired %v, want %s", gone, two)
		}
	})
}

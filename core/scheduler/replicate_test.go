package scheduler

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestReplicateAndRebalance_InvalidRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		compute(w, c, "a")

		for _, q := range []struct {
			op     string
			fields []any
			want   string
		}{
			{"replicate", []any{"keys", keysOf("a"), "n", 0}, "invalid n 0: must be at least 1"},
			{"replicate", []any{"keys", keysOf("a"), "branching_factor", 0}, "invalid branching_factor 0"},
			{"replicate", []any{"keys", keysOf("a"), "workers", []string{"nobody"}}, `matches ["nobody"]`},
			{"rebalance", []any{"workers", []string{"nobody"}}, `no worker "nobody"`},
			{"amm_handler", []any{"method", "dance"}, `unknown method "dance": must be start, stop, run_once or running`},
			{"retire_workers", []any{"names", []string{"a"}, "workers", []string{"b"}}, "workers and names are mutually exclusive"},
			{"workers_to_close", []any{"attribute", "colour"}, `invalid attribute "colour"`},
			{"workers_to_close", []any{"key", "colour"}, `invalid key "colour": must be "host"`},
		} {
			if _, err := request(t, s, q.op, q.fields...); err == nil || !strings.Contains(err.Error(), q.want) {
				t.Errorf("%s %v: %v, want %q", q.op, q.fields, err, q.want)
			}
		}
	})
}

func TestReplicateAndRebalance_DaskResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		compute(w, c, "a")

		for _, q := range []struct {
			op     string
			fields []any
			want   string
		}{
			{"replicate", []any{"keys", keysOf("a")}, "<nil>"},
			{"replicate", []any{"keys", keysOf("a", "z")}, "map[keys:[z] status:partial-fail]"},
			{"rebalance", nil, "map[status:OK]"},
			{"rebalance", []any{"keys", keysOf("a")}, "map[status:OK]"},
			{"rebalance", []any{"keys", keysOf("z")}, "map[keys:[z] status:partial-fail]"},
			{"amm_handler", []any{"method", "running"}, "true"},
			{"amm_handler", []any{"method", "stop"}, "<nil>"},
			{"amm_handler", []any{"method", "running"}, "false"},
			{"adaptive_target", []any{"target_duration", "10 s"}, "1"},
			{"workers_to_close", []any{"n", 1, "key", "host", "attribute", "host"}, "[127.0.0.1]"},
			{"workers_to_close", []any{"n", 1, "minimum", 1}, "[]"},
		} {
			if got := fmt.Sprint(mustRequest(t, s, q.op, q.fields...)); got != q.want {
				t.Errorf("%s %v: %s, want %s", q.op, q.fields, got, q.want)
			}
		}
	})
}

// If the request is cancelled, the worker is kept and resumes running tasks.
func TestRetire_CancelledWithRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		compute(w, c, "a")
		newWorker(t, s, "tcp://127.0.0.1:1002", 1) // never fetches the data

		ctx, cancel := context.WithCancelCause(t.Context())
		over := make(chan error, 1)
		go func() {
			_, err := s.RetireWorkers(ctx, []string{"tcp://127.0.0.1:1001"}, time.Hour)
			over <- err
		}()
		if m := next[*wire.WorkerStatusChange](w); m.Status != "closing_gracefully" {
			t.Errorf("status %s", m.Status)
		}

		reason := errors.New("enough")
		cancel(reason)
		if err := <-over; !errors.Is(err, reason) {
			t.Errorf("error %v", err)
		}
		if m := next[*wire.WorkerStatusChange](w); m.Status != "running" {
			t.Errorf("status %s", m.Status)
		}
		eventually(t, s, "nobody waits", func() bool { return s.loop.WaitingRequests() == 0 })
	})
}

// A worker with no data to hand off retires immediately, but is only closed together with
// the others in the same request. If the request is cancelled first, all of them resume
// work.
func TestRetire_InterruptionKeepsWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, nil)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		compute(w, c, "a")
		newWorker(t, s, "tcp://127.0.0.1:1002", 1) // never fetches the data
		idle := newWorker(t, s, "tcp://127.0.0.1:1003", 1)

		ctx, cancel := context.WithCancel(t.Context())
		over := make(chan error, 1)
		go func() {
			_, err := s.RetireWorkers(ctx, []string{"tcp://127.0.0.1:1001", "tcp://127.0.0.1:1003"}, time.Hour)
			over <- err
		}()

		for _, w := range []*peer{w, idle} {
			if m := next[*wire.WorkerStatusChange](w); m.Status != "closing_gracefully" {
				t.Errorf("status %s", m.Status)
			}
		}

		cancel()
		if err := <-over; !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}

		for _, w := range []*peer{w, idle} {
			if m := next[*wire.WorkerStatusChange](w); m.Status != "running" {
				t.Errorf("status %s", m.Status)
			}
		}
	})
}

func TestMetrics_CoverDask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, withDashboard)
		w := newWorker(t, s, "tcp://127.0.0.1:1001", 1)
		c := newClient(t, s, "c")
		newWorker(t, s, "tcp://127.0.0.1:1002", 1)
		compute(w, c, "inc-1")

		w.send(&wire.WorkerStatusChange{Status: "paused"})
		eventually(t, s, "it is paused", func() bool {
			return s.loop.Session().Worker("tcp://127.0.0.1:1001").Status == "paused"
		})

		_, body := get(t, s, "/metrics")
		for _, want := range []string{
			"clients ", "desired_workers ", `workers{state="idle"} 1`, `workers{state="partially_saturated"} 0`,
			`workers{state="saturated"} 0`, `workers{state="paused"} 1`, `workers{state="retiring"} 0`,
			`tasks{state="memory"} 1`, "task_groups 1", `tasks_output_bytes{task_prefix_name="inc"}`,
			"tick_duration_maximum_seconds ", "client_connections_added_total 1", "client_connections_removed_total 0",
			"workers_added_total 2", "workers_removed_total 0", `tasks_suspicious_total{task_prefix_name="inc"} 0`,
			"tasks_forgotten_total ", `tasks_compute_seconds_total{task_prefix_name="inc"}`,
			`tasks_transfer_seconds_total{task_prefix_name="inc"}`, `prefix_state_totals_total{state="memory",task_prefix_name="inc"} 1`,
			`prefix_state_totals_total{state="processing",task_prefix_name="inc"} 1`, "gc_collection_seconds_total ", "last_time_total ", "tick_count_total ",
		} {
			if !strings.Contains(body, "\ndask_scheduler_"+want) {
				t.Errorf("no %q in\n%s", want, body)
			}
		}
	})
}

package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/sdk/scaling"
)

func TestScale_RetiresBeforeStopping(t *testing.T) {
	c, s, workers := newFake(t, 4)
	if err := c.start(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}

	var requested []string
	s.retire = func(_ context.Context, names []string) (map[string]string, error) {
		requested = names
		return map[string]string{"2": "it holds x"}, nil
	}

	if err := c.Scale(1); err != nil {
		t.Fatal(err)
	}

	err := c.Settled(t.Context())
	if err == nil || !strings.Contains(err.Error(), "worker 2 cannot be retired: it holds x") {
		t.Errorf("settled: %v", err)
	}
	if !slices.Equal(requested, []string{"1", "2", "3"}) {
		t.Errorf("asked to retire %q", requested)
	}

	var left []string
	for _, w := range c.Workers() {
		left = append(left, w.Name)
	}
	if !slices.Equal(left, []string{"0", "2"}) {
		t.Errorf("%q are left", left)
	}

	for _, w := range workers.all {
		if n := len(w.stopped); (n == 1) != (w.name == "1" || w.name == "3") {
			t.Errorf("worker %s was stopped %d times", w.name, n)
		}
	}

	s.retire = func(context.Context, []string) (map[string]string, error) { return nil, errors.New("no luck") }
	if err := c.Scale(1); err != nil {
		t.Fatal(err)
	}
	if err := c.Settled(t.Context()); err == nil || !strings.Contains(err.Error(), "no luck") || len(c.Workers()) != 2 {
		t.Errorf("settled: %v with %d workers", err, len(c.Workers()))
	}

	s.retire = func(context.Context, []string) (map[string]string, error) {
		t.Error("asked to retire all")
		return nil, nil
	}

	if err := c.Scale(0); err != nil {
		t.Fatal(err)
	}
	if err := c.Settled(t.Context()); err != nil || len(c.Workers()) != 0 {
		t.Errorf("settled: %v with %d workers", err, len(c.Workers()))
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestScale_UpCancelsRetirement(t *testing.T) {
	c, s, workers := newFake(t, 2)
	if err := c.start(t.Context(), func() {}); err != nil {
		t.Fatal(err)
	}

	startTime := make(chan struct{})
	s.retire = func(ctx context.Context, _ []string) (map[string]string, error) {
		close(startTime)
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}

	if err := c.Scale(1); err != nil {
		t.Fatal(err)
	}

	<-startTime
	if err := c.Scale(3); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitForWorkers(t.Context(), 3); err != nil {
		t.Error(err)
	}
	if n := len(workers.all[1].stopped); n != 0 {
		t.Errorf("the worker that was to retire was stopped %d times", n)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

// The scheduler fails to retire a worker, which exits on its own in the meantime. It must
// not be counted as kept.
func TestScale_DeathDuringFailedRetirement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, workers := newFake(t, 3)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		s.retire = func(_ context.Context, names []string) (map[string]string, error) {
			for _, w := range workers.all {
				if w.name == names[0] {
					w.crash()
				}
			}
			<-time.After(time.Second) // let the cluster see the exit first
			return map[string]string{names[0]: "it holds everything"}, nil
		}

		if err := c.Scale(2); err != nil {
			t.Fatal(err)
		}
		if err := c.Settled(t.Context()); err != nil {
			t.Error(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

// Cancellation fails the start even if all workers are ready.
func TestStart_Cancelled(t *testing.T) {
	c, _, _ := newFake(t, 0)
	ctx, cancel := context.WithCancel(t.Context())

	cancel()
	if err := c.start(ctx, func() {}); !errors.Is(err, context.Canceled) {
		t.Errorf("start: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}

func TestStart_SchedulerShutsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s, workers := newFake(t, 2)
		workers.slow = slowStartThreshold
		s.done = make(chan struct{})
		close(s.done)

		err := errors.Join(c.start(t.Context(), func() {}), c.Close())
		if err == nil || !strings.Contains(err.Error(), "shut down when 0 of 2") {
			t.Errorf("start: %v", err)
		}
	})
}

func TestStart_LogsWait(t *testing.T) {
	for starting, want := range map[time.Duration]int{slowStartThreshold / 2: 0, 3 * slowStartThreshold: 1} {
		synctest.Test(t, func(t *testing.T) {
			c, _, workers := newFake(t, 2)
			workers.slow = starting
			if err := errors.Join(c.start(t.Context(), func() {}), c.Close()); err != nil {
				t.Fatal(err)
			}
			if got := strings.Count(strings.Join(c.Logs()["Cluster"], "\n"), "waiting for workers to start"); got != want {
				t.Errorf("workers that take %v: %d warnings, want %d", starting, got, want)
			}
		})
	}
}

// The manager may know the reason, for example that the program is still being copied to a host.
func TestStart_LogsWaitReason(t *testing.T) {
	c, _, _ := newFake(t, 0)
	c.pools = []*workerPool{{state: pool.State{Workers: []scaling.Worker{
		{State: scaling.Starting, Reason: "a gets a copy"},
		{State: scaling.Starting, Reason: "a gets a copy"},
		{State: scaling.Running, Reason: "none"},
		{State: scaling.Queued},
		{State: scaling.Queued, Reason: "no image"},
	}}}}

	if got := startReasons(c.allPools()); !slices.Equal(got, []string{"a gets a copy", "no image"}) {
		t.Errorf("the reasons are %q", got)
	}
}

func TestClose_LogsWait(t *testing.T) {
	for ending, want := range map[time.Duration]string{
		slowStopThreshold / 2: "",
		3 * slowStopThreshold: "[1 with count-1, count-2] at-most=28s",
	} {
		synctest.Test(t, func(t *testing.T) {
			c, s, workers := newFake(t, 2)
			if err := c.start(t.Context(), func() {}); err != nil {
				t.Fatal(err)
			}
			s.tasks = map[string][]string{"fake://w0": {"sum"}, "fake://w1": {"count-1", "count-2"}}

			for _, w := range workers.all {
				if w.name == "1" {
					w.ending = ending
				}
			}

			if err := c.Close(); err != nil {
				t.Fatal(err)
			}

			var warnings []string
			for _, line := range c.Logs()["Cluster"] {
				if strings.Contains(line, " - WARNING - ") {
					warnings = append(warnings, line)
				}
			}
			if got := strings.Join(warnings, "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Errorf("a worker that takes %v: logged %q, want %q", ending, got, want)
			}
		})
	}
}

// On a busy machine, even a worker without tasks can be slow to exit.
func TestClose_NoBlameWithoutTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, workers := newFake(t, 1)
		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}
		workers.all[0].ending = 2 * slowStopThreshold

		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.Logs()["Cluster"], "\n"); !strings.Contains(got, "waiting for workers to exit") ||
			strings.Contains(got, "tasks") {
			t.Errorf("logged %q", got)
		}
	})
}

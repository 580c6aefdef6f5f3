package adaptive

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/scaling"
)

func TestAdaptive_Limits(t *testing.T) {
	worker := Worker{Threads: 4, Memory: 10}
	for _, c := range []struct {
		options scaling.Adaptive
		worker  Worker
		want    string
	}{
		{scaling.Adaptive{}, worker, fmt.Sprint("0 ", noMaximum)},
		{scaling.Adaptive{Minimum: 1, Maximum: 10}, worker, "1 10"},
		{scaling.Adaptive{MinimumCores: 9, MaximumCores: 23}, worker, "3 5"},
		{scaling.Adaptive{MinimumMemory: 21, MaximumMemory: 49}, worker, "3 4"},
		{
			scaling.Adaptive{Minimum: 2, MinimumCores: 5, MinimumMemory: 25, Maximum: 9, MaximumCores: 33, MaximumMemory: 75},
			worker,
			"3 7",
		},
		{scaling.Adaptive{MaximumMemory: 1 << 62}, worker, fmt.Sprint("0 ", noMaximum)},
		{scaling.Adaptive{}, Worker{Maximum: 7}, "0 7"},
		{scaling.Adaptive{Maximum: 9}, Worker{Maximum: 7}, "0 7"},
		{scaling.Adaptive{Minimum: 5, Maximum: 2}, worker, "minimum of 5 workers exceeds maximum of 2;"},
		{scaling.Adaptive{MaximumCores: 3}, worker, "maximum is less than one worker (4 threads and 10 B);"},
		{scaling.Adaptive{MinimumMemory: 1}, Worker{Threads: 1}, "the workers have no memory limit"},
		{scaling.Adaptive{Minimum: -1}, worker, "minimum must not be negative"},
		{scaling.Adaptive{Interval: -1}, worker, "interval must not be negative"},
	} {
		low, high, err := Limits(c.options, c.worker)
		got := fmt.Sprint(low, high)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q, want %q", c.options, got, c.want)
		}
	}
}

// observe returns an observation with the given worker counts. Running workers are named
// r0, r1, and so on.
func observe(queued, starting, running int, load state.PoolLoad) Observation {
	names := func(prefix string, n int) (r []string) {
		for i := range n {
			r = append(r, fmt.Sprint(prefix, i))
		}
		return r
	}

	load.Joined = running

	return Observation{
		Load:     load,
		Target:   queued + starting + running,
		Queued:   names("q", queued),
		Starting: names("s", starting),
		Running:  names("r", running),
	}
}

func TestAdaptive_Decisions(t *testing.T) {
	idle := func(workers float64, names ...string) state.PoolLoad {
		return state.PoolLoad{Workers: workers, Running: int(workers), Closable: names, Idle: len(names)}
	}

	work := state.PoolLoad{Workers: 7.2, Waiting: 12, Seconds: 40}
	for name, c := range map[string]struct {
		options scaling.Adaptive
		seen    []Observation // applied in order
		target  int
		close   string // after the last observation
		reason  string
	}{
		"grows at once": {scaling.Adaptive{}, []Observation{observe(0, 0, 2, work)}, 8, "",
			"12 tasks waiting, estimated 20s of work on 2 workers; 8 workers can finish it in 5s"},
		"grows from nothing": {scaling.Adaptive{}, []Observation{observe(0, 0, 0, work)}, 8, "",
			"12 tasks waiting, no workers; 8 workers can finish it in 5s"},
		"counts those that start": {scaling.Adaptive{}, []Observation{observe(3, 3, 2, work)}, 8, "",
			"12 tasks waiting, estimated 5s of work on 8 workers; no more workers needed"},
		"up to the maximum": {scaling.Adaptive{Maximum: 4}, []Observation{observe(0, 0, 2, work)}, 4, "",
			"12 tasks waiting, estimated 20s of work on 2 workers; 8 workers would finish it in 5s, but the maximum is 4"},
		"up to the minimum": {scaling.Adaptive{Minimum: 4}, []Observation{observe(0, 0, 2, state.PoolLoad{})}, 4, "", "the minimum is 4 workers"},
		"doubles when memory is full": {scaling.Adaptive{}, []Observation{observe(0, 0, 2, state.PoolLoad{Nbytes: 70, MemoryLimit: 100})}, 4, "",
			"results use 70% of worker memory; doubling the worker count"},
		"not again while these start": {scaling.Adaptive{}, []Observation{observe(2, 0, 2, state.PoolLoad{Nbytes: 70, MemoryLimit: 100})}, 4, "",
			"results use 70% of worker memory; doubling the worker count"},
		"nothing to do": {scaling.Adaptive{}, []Observation{observe(0, 0, 0, state.PoolLoad{})}, 0, "", "no pending work"},
		"tasks that no pool can run": {scaling.Adaptive{}, []Observation{observe(0, 0, 0, state.PoolLoad{Unsuited: "resource GPU >= 1"})}, 0, "",
			"no pool can run the waiting tasks: they need resource GPU >= 1"},
		"waits before it shrinks": {scaling.Adaptive{}, slices.Repeat([]Observation{observe(0, 0, 2, idle(1, "r1"))}, 2), 2, "",
			"the load requires 1 worker; 1 worker will be stopped unless the load increases"},
		"and then shrinks": {scaling.Adaptive{}, slices.Repeat([]Observation{observe(0, 0, 2, idle(1, "r1"))}, 3), 1, "r1",
			"the load requires 1 worker; unneeded for 3s: r1"},
		"the same worker for all the time": {scaling.Adaptive{},
			[]Observation{observe(0, 0, 2, idle(1, "r1")), observe(0, 0, 2, idle(1, "r1")), observe(0, 0, 2, idle(1, "r0"))}, 2, "",
			"the load requires 1 worker; 1 worker will be stopped unless the load increases"},
		"work in between": {scaling.Adaptive{}, []Observation{observe(0, 0, 2, idle(1, "r1")), observe(0, 0, 2, idle(1, "r1")),
			observe(0, 0, 2, idle(2)), observe(0, 0, 2, idle(1, "r1"))}, 2, "",
			"the load requires 1 worker; 1 worker will be stopped unless the load increases"},
		"first those that wait, then idle ones": {scaling.Adaptive{WaitCount: 1}, []Observation{observe(2, 1, 3, idle(1, "r2", "r0", "r1"))}, 1, "q1 q0 s0 r2 r0",
			"the load requires 1 worker; unneeded for 1s: q1, q0, s0, r2, r0"},
		"not below the minimum": {
			scaling.Adaptive{WaitCount: 1, Minimum: 2},
			[]Observation{observe(0, 0, 3, idle(0, "r2", "r0", "r1"))},
			2,
			"r2",
			"the minimum is 2 workers; unneeded for 1s: r2",
		},
		"at once those that could not start": {scaling.Adaptive{},
			[]Observation{{Target: 5, Load: state.PoolLoad{Workers: 1, Joined: 2}, Running: []string{"r0", "r1"}}}, 2, "",
			"the load requires 1 worker; no longer trying to start 3 workers"},
		"none while one that should end still runs": {scaling.Adaptive{WaitCount: 1},
			[]Observation{{Target: 1, Load: idle(0, "r1"), Running: []string{"r0", "r1"}}}, 1, "",
			"no pending work; 1 worker will be stopped unless the load increases"},
		"never busy ones": {
			scaling.Adaptive{WaitCount: 1}, []Observation{observe(0, 0, 3, idle(1))}, 3, "", "the load requires 1 worker, but the extra workers are busy",
		},
		"nor those with data": {scaling.Adaptive{WaitCount: 1}, []Observation{observe(0, 0, 3, state.PoolLoad{Idle: 3})}, 3, "",
			"no pending work, but the idle workers hold results that do not fit on other workers"},
		"but for a lower maximum": {scaling.Adaptive{Maximum: 1}, []Observation{observe(0, 0, 3,
			state.PoolLoad{Workers: 9, Running: 9, Closable: []string{"r2"}, Others: []string{"r1", "r0"}})}, 1, "r2 r1",
			"the maximum is 1 worker"},
	} {
		t.Run(name, func(t *testing.T) {
			controller := New(Worker{Threads: 1})
			if err := controller.Start(c.options); err != nil {
				t.Fatal(err)
			}

			var s Step
			reason := "" // last non-empty reason
			for _, o := range c.seen {
				s = controller.Decide(o)
				reason = cmp.Or(s.Reason, reason)
			}
			if got := strings.Join(s.Close, " "); s.Target != c.target || got != c.close || reason != c.reason {
				t.Errorf("target %d, close %q: %s", s.Target, got, reason)
			}
		})
	}
}

func TestAdaptive_ReplacesExpiringWorkers(t *testing.T) {
	c := New(Worker{Threads: 1})
	if err := c.Start(scaling.Adaptive{Minimum: 1, Maximum: 1}); err != nil {
		t.Fatal(err)
	}

	o := observe(0, 0, 1, state.PoolLoad{Workers: 1, Waiting: 1})
	o.Load.Expiring = o.Running
	if s := c.Decide(o); s.Target != 0 || len(s.Close) != 1 || !strings.Contains(s.Reason, "too little time") {
		t.Errorf("first step %+v", s)
	}
	if s := c.Decide(observe(0, 0, 0, state.PoolLoad{Workers: 1, Waiting: 1})); s.Target != 1 {
		t.Errorf("second step %+v", s)
	}
}

func TestAdaptive_ReportsChangedReasons(t *testing.T) {
	c := New(Worker{Threads: 1})
	if err := c.Start(scaling.Adaptive{Maximum: 2}); err != nil {
		t.Fatal(err)
	}

	var updates []int
	for i := range 10 {
		load := state.PoolLoad{Workers: float64(20 - i), Waiting: 100 - i, Seconds: 60}
		if i >= 7 {
			load = state.PoolLoad{Workers: 2, Running: 2, Seconds: 1}
		}
		if s := c.Decide(observe(0, 0, 2, load)); s.Reason != "" {
			updates = append(updates, i)
		}
	}

	if !slices.Equal(updates, []int{0, 7}) {
		t.Errorf("news at %d", updates)
	}
}

func TestAdaptive_InvalidOptions(t *testing.T) {
	c := New(Worker{Threads: 1})
	if err := c.Start(scaling.Adaptive{Minimum: 2, WaitCount: 7}); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(scaling.Adaptive{Minimum: 5, Maximum: 2}); err == nil {
		t.Error("accepted")
	}
	if o := c.Options(); o.Minimum != 2 || o.WaitCount != 7 {
		t.Errorf("%+v", o)
	}

	if err := c.Start(scaling.Adaptive{Maximum: 4}); err != nil {
		t.Fatal(err)
	}
	if o := *c.Options(); o != (scaling.Adaptive{Maximum: 4, Interval: time.Second, TargetDuration: 5 * time.Second, WaitCount: 3}) {
		t.Errorf("options of before are still there: %+v", o)
	}

	c.Stop()
	if s := c.Decide(observe(0, 0, 3, state.PoolLoad{})); s.Target != 3 || s.Reason != "" {
		t.Errorf("%+v, though scaling is by hand", s)
	}
}

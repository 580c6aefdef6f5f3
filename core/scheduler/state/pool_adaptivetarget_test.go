package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestAdaptiveTarget(t *testing.T) {
	many := func(s *script, n int) {
		var defs []any
		wants := ""
		for i := range n {
			k := fmt.Sprintf("x-%d", i)
			defs = append(defs, k)
			wants += k + " "
		}
		s.submit(wants, defs...)
	}

	for name, c := range map[string]struct {
		workers, threads int
		before           func(s *script)
		duration         time.Duration
		want             int
	}{
		"nothing at all":                      {0, 0, func(*script) {}, 0, 0},
		"work, no workers":                    {0, 0, func(s *script) { many(s, 1) }, time.Minute, 1},
		"much work, no workers":               {0, 0, func(s *script) { many(s, 100) }, 5 * time.Second, 10},
		"as unknown tasks take half a second": {1, 1, func(s *script) { many(s, 100) }, 5 * time.Second, 10},
		"more than are looked at":             {1, 1, func(s *script) { many(s, 1000) }, 5 * time.Second, 100},
		"the default duration is 5 s":         {1, 1, func(s *script) { many(s, 100) }, 0, 10},
		"workers of two threads":              {1, 2, func(s *script) { many(s, 100) }, 5 * time.Second, 5},
		"no more than there are tasks":        {1, 1, func(s *script) { many(s, 3) }, time.Millisecond, 3},
		"long runs": {1, 1, func(s *script) {
			many(s, 3)
			s.do(Heartbeat{Address: "w0", Executing: []KeyDuration{{Key: ks("x-0")[0], Seconds: 50}}})
		}, 100 * time.Second, 3},
		"idle workers may go": {4, 1, func(*script) {}, 5 * time.Second, 0},
		"but not with their data": {2, 1, func(s *script) {
			s.data("a", "w0", 400)
			s.data("b", "w1", 200)
		}, 5 * time.Second, 2},
		"full memory wants double": {2, 1, func(s *script) {
			s.data("a", "w0", 900)
			s.data("b", "w1", 400)
		}, 5 * time.Second, 4},
		"busy workers do not go": {2, 1, func(s *script) { many(s, 2) }, time.Hour, 2},
		"what the configuration says": {0, 0, func(s *script) {
			s.submit("known-1", "known-1")
			many(s, 1)
		}, 5 * time.Second, 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t, func(c *Config) {
				c.DefaultTaskDurations = map[string]time.Duration{"known": 10 * time.Second}
			})
			for i := range c.workers {
				s.do(AddWorker{Address: fmt.Sprint("w", i), NThreads: c.threads, Status: "running", MemoryLimit: 1000})
			}

			c.before(s)
			if got := s.m.AdaptiveTarget(c.duration); got != c.want {
				t.Errorf("target %d, want %d", got, c.want)
			}
		})
	}
}

func TestWorkersToClose_Groups(t *testing.T) {
	s := newScript(t)
	for i, host := range []string{"a", "a", "b", "b", "b"} {
		s.do(AddWorker{Address: fmt.Sprint("w", i), Host: host, NThreads: 1, Status: "running", MemoryLimit: 1000})
	}
	s.data("x", "w0", 100)

	byHost := func(w WorkerInfo) string { return w.Host }
	for _, c := range []struct {
		want ScaleDown
		n    int
	}{
		{ScaleDown{N: 3, Group: byHost}, 3}, {ScaleDown{N: 2, Group: byHost}, 0}, {ScaleDown{N: 5, Group: byHost}, 5},
		{ScaleDown{N: -1, Group: byHost}, 3}, {ScaleDown{N: 4, Minimum: 2, Group: byHost}, 3}, {ScaleDown{N: 4, Minimum: 3, Group: byHost}, 0},
	} {
		if got := s.m.WorkersToClose(c.want); len(got) != c.n {
			t.Errorf("%+v: %q, want %d", c.want, got, c.n)
		}
	}
}

// closable returns a cluster with six workers: a and b are idle and hold 100 and 10
// bytes, c2 has a short task, d has a long task, e has a seceded task, and f is retiring.
func closable(t *testing.T) *script {
	s := newScript(t)
	for _, w := range []string{"a", "b", "c2", "d", "e", "f"} {
		s.do(AddWorker{Address: w, NThreads: 1, Status: "running", MemoryLimit: 1000})
	}

	s.data("big", "a", 100)
	s.data("small", "b", 10)
	s.submit("x y z", onWorker("x", "c2"), onWorker("y", "d"), onWorker("z", "e"))
	s.do(Heartbeat{Address: "d", Executing: []KeyDuration{{Key: ks("y")[0], Seconds: 100}}})
	s.secede("e", "z")
	s.status("f", "closing_gracefully")
	return s
}

func TestWorkersToClose(t *testing.T) {
	for name, c := range map[string]struct {
		want   ScaleDown
		before func(s *script)
		close  []string
	}{
		"none":                    {ScaleDown{}, nil, nil},
		"one":                     {ScaleDown{N: 1}, nil, []string{"b"}},
		"the idle ones":           {ScaleDown{N: -1}, nil, []string{"b", "a"}},
		"more than are idle":      {ScaleDown{N: 3}, nil, []string{"b", "a", "c2"}},
		"never long-running ones": {ScaleDown{N: 9}, nil, []string{"b", "a", "c2", "d"}},
		"down to a minimum":       {ScaleDown{N: 9, Minimum: 5}, nil, []string{"b"}},
		"a minimum above all":     {ScaleDown{N: -1, Minimum: 50}, nil, nil},
		"idle, with little room":  {ScaleDown{N: -1}, func(s *script) { s.data("huge", "a", 2300) }, []string{"b"}},
		"idle, without room":      {ScaleDown{N: -1}, func(s *script) { s.data("huge", "a", 2900) }, nil},
		"idle, with a ratio": {
			ScaleDown{N: -1, MemoryRatio: 1},
			func(s *script) { s.data("huge", "a", 2900) },
			[]string{"b", "a"},
		},
		"idle, without a limit": {ScaleDown{N: -1}, func(s *script) {
			s.data("huge", "a", 1e9)
			s.do(AddWorker{Address: "g", NThreads: 1, Status: "running"})
			s.data("more", "g", 2e9)
		}, []string{"b", "a"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := closable(t)
			if c.before != nil {
				c.before(s)
			}
			if got := s.m.WorkersToClose(c.want); !slices.Equal(got, c.close) {
				t.Errorf("%q, want %q", got, c.close)
			}
		})
	}
}

func TestWorkersToClose_KeepsLastWithResults(t *testing.T) {
	s := newScript(t)
	s.join("w")
	if got := s.m.WorkersToClose(ScaleDown{N: -1}); !slices.Equal(got, []string{"w"}) {
		t.Errorf("%q: nothing needs it", got)
	}

	s.data("x", "w", 1)
	if got := s.m.WorkersToClose(ScaleDown{N: -1}); len(got) > 0 {
		t.Errorf("%q: it holds a result", got)
	}
	if got := s.m.WorkersToClose(ScaleDown{N: 1}); len(got) != 1 {
		t.Errorf("%q, though one was asked for", got)
	}
}

func TestWorkersToClose_PrefersNewEmptyWorker(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.data("x", "w", 1)
	s.do(AddWorker{Address: "new", NThreads: 1})
	if got := s.m.WorkersToClose(ScaleDown{N: 1}); !slices.Equal(got, []string{"new"}) {
		t.Errorf("%q", got)
	}
}

// A paused worker with queued tasks is not idle. A worker whose only task has seceded has a
// free thread.
func TestIdleWorkers_BySlots(t *testing.T) {
	s := newScript(t)
	s.join("v", "w")
	s.submit("x y", onWorker("x", "v"), onWorker("y", "w"))

	s.secede("v", "x")
	if got := s.m.Idle(); !slices.Equal(got, []string{"v"}) {
		t.Errorf("idle: %q", got)
	}

	s.status("v", "paused")
	if got := s.m.Idle(); len(got) > 0 {
		t.Errorf("idle: %q", got)
	}
}

func TestAdaptiveTarget_CountsUnsubmittedWork(t *testing.T) {
	for seconds, want := range map[any]int{0: 1, 5: 4, "many": 1} {
		s := newScript(t)
		s.do(AddWorker{Address: "w", NThreads: 1, Status: "running"})

		var defs []any
		for i := range 4 { // two are assigned, and two queued
			d := taskDef(fmt.Sprint("x-", i))
			d.Annotations, _ = wire.OpaqueOf(map[string]any{unsubmittedAnnotation: seconds})
			defs = append(defs, d)
		}
		s.submit("x-0 x-1 x-2 x-3", defs...)

		if got := s.m.AdaptiveTarget(0); got != want {
			t.Errorf("with %v seconds: target %d, want %d", seconds, got, want)
		}
	}
}

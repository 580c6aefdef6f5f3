package state

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// warnings applies an event after a delay, and returns the distinct warnings for clients.
func (s *script) warnings(delay time.Duration, e Event) []ClientWarning {
	s.now = s.now.Add(delay)
	s.m.Apply(s.now, e)
	return slices.Compact(s.m.Drain().ClientWarnings)
}

// expectWarning checks that client "c" is warned of the parts, or that nobody is warned if there are none.
func (s *script) expectWarning(got []ClientWarning, parts ...string) {
	s.t.Helper()

	if len(got) != min(len(parts), 1) || (len(got) == 1 && got[0].Client != "c") {
		s.t.Fatalf("got the warnings %q, want %q", got, parts)
	}
	for _, warning := range got {
		s.contains(warning.Text, parts...)
	}
}

func poolWith(threads, maximum int) SetWorkerPools {
	return SetWorkerPools{Pools: []WorkerPool{{Name: "p", Next: wideWorker("", threads), Maximum: maximum}}}
}

func TestShortage_NamesAmountsAndRemedy(t *testing.T) {
	for want, needs := range map[string]wire.Resources{
		"4 threads, but the largest worker has 3 threads":                threads(4),
		"of memory, but the largest worker has 8":                        {wire.MemoryResource: 9 * gib},
		"the resource GPU >= 2, but the largest worker has GPU = 1":      {"GPU": 2},
		"the resource TPU >= 1, but no worker has the required resource": {"TPU": 1},
	} {
		s := newScript(t)
		large := wideWorker("large", 3)
		large.Resources = map[string]float64{"GPU": 1}
		s.do(large)
		s.do(wideWorker("small", 2))

		s.expectWarning(s.warnings(time.Minute, graph("x", requiring("x", needs))), want, "reserve less")
	}
}

func TestShortage_WaitsUntilWorkersHaveJoined(t *testing.T) {
	s := newScript(t)
	s.expectWarning(s.warnings(0, graph("x", requiring("x", threads(4)))))
	s.expectWarning(s.warnings(time.Minute, Tick{}))
	s.expectWarning(s.warnings(0, wideWorker("w", 2)))

	s.expectWarning(s.warnings(time.Minute, Tick{}), "the largest worker has 2 threads")
	s.expectWarning(s.warnings(time.Minute, Tick{})) // ticks do not visit the tasks again
}

func TestShortage_ReachesEachClient(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("w", 2))
	s.submit("x", requiring("x", threads(4)))
	s.submitAs("other", "y", requiring("y", threads(4)))

	if got := s.warnings(time.Minute, Tick{}); len(got) != 2 || got[0].Client == got[1].Client {
		t.Errorf("got the warnings %q, want one for each client", got)
	}
}

func TestShortage_AfterLargeWorkerHasLeft(t *testing.T) {
	s := newScript(t)
	s.do(wideWorker("small", 2))
	s.do(wideWorker("large", 4))
	s.submitAll("x", 5, threads(4))
	s.leave("large")

	s.expectWarning(s.warnings(time.Hour, Tick{}), "the largest worker has 2 threads")
}

func TestShortage_DependsOnClusterAndTask(t *testing.T) {
	small := wideWorker("small", 2)
	paused := wideWorker("large", 4)
	paused.Status = "paused"

	wide := requiring("x", threads(4))
	inGo := wide
	inGo.Runtime = "go"
	smallWithGo := small
	smallWithGo.Runtimes = []string{"go"}
	on := func(worker string) wire.TaskDef {
		d := wide
		d.Workers = []string{worker}
		return d
	}

	for name, c := range map[string]struct {
		cluster []Event
		task    wire.TaskDef
		warns   bool
	}{
		"large pool is starting":     {[]Event{small, poolWith(4, 1)}, wide, false},
		"large pool is off":          {[]Event{small, poolWith(4, 0)}, wide, true},
		"only pool is too small":     {[]Event{poolWith(2, 1)}, wide, true},
		"large worker is paused":     {[]Event{small, paused}, wide, false},
		"large worker is lost":       {[]Event{small, wideWorker("large", 4), RemoveWorker{Address: "large"}}, wide, false},
		"named worker is too small":  {[]Event{small, wideWorker("large", 4)}, on("small"), true},
		"named worker has not come":  {[]Event{small}, on("large"), false},
		"task fails with the reason": {[]Event{smallWithGo}, inGo, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScript(t)
			for _, e := range c.cluster {
				s.do(e)
			}

			if got := s.warnings(2*time.Second, graph("x", c.task)); (len(got) > 0) != c.warns {
				t.Errorf("got the warnings %q, want any: %t", got, c.warns)
			}
		})
	}
}

package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
)

func TestPrefixes_BoundedAndMonotonic(t *testing.T) {
	s := newScript(t)
	s.m.config.Validate = false // too slow for this many events
	s.join("a")
	s.submit("big-1 big-2", "big-1", "big-2")
	keys := []string{"big-1", "big-2"}

	entered := map[string]Counts{}
	check := func(tasks int) {
		t.Helper()

		prefixes := s.m.Prefixes()
		before := entered
		sum := 0
		entered = map[string]Counts{}

		for _, p := range prefixes {
			entered[p.Name] = p.Entered
			sum = sum + p.Counts.Total()
			for state, n := range before[p.Name] {
				if p.Entered[state] < n {
					t.Fatalf("the counters of %s went from %v to %v", p.Name, before[p.Name], p.Entered)
				}
			}
		}

		if _, big := entered["big"]; len(prefixes) > history.MaxPrefixes || sum != tasks || !big {
			t.Fatalf("%d prefixes with %d of %d tasks; the largest is listed: %v", len(prefixes), sum, tasks, big)
		}
	}

	for i := range 3 * history.MaxPrefixes {
		key := fmt.Sprint("k", i)
		s.submit(key, key)
		keys = append(keys, key)
		if i%500 == 0 {
			check(len(keys))
		}
	}

	s.m.config.Validate = true
	s.release(keys...)

	check(0)
	if n := len(s.m.tasks.prefixes); n > history.MaxPrefixes {
		t.Errorf("%d prefixes are kept without tasks", n)
	}
}

func TestPrefixes_TruncateHugeKeys(t *testing.T) {
	s := newScript(t)
	key := strings.Repeat("é", 50_000)
	s.submit(key, key)
	if name, text := s.m.Prefixes()[0].Name, s.m.Explain(ks(key)[0]); len(name) > 300 || len(text[0]) > 2000 {
		t.Errorf("the prefix has %d bytes, and the explanation %d", len(name), len(text[0]))
	}
}

func TestRecovery_CountsFailuresOnce(t *testing.T) {
	s := newJournaled(t, "a")
	for i, key := range []string{"f-1", "f-2"} {
		s.submit(key, key)
		s.wait(time.Second)
		s.fail("a", key)
		if i == 0 { // the second failure is newer than the saved history
			s.journal.Apply(s.m.TakeHistoryRecords()...)
		}
	}

	for range 3 {
		s.crash()
		s.journal.Apply(s.m.TakeHistoryRecords()...)
		groups := s.m.History().Errors(time.Time{})
		failures := s.m.Failures()
		if len(groups) != 1 || groups[0].Count != 2 || len(failures) != 2 || !slices.Equal(failures[0].Workers(), []string{"a"}) {
			t.Fatalf("groups: %+v, failures: %+v", groups, failures)
		}
	}
}

func TestRecovery_NeitherStuckNorIdle(t *testing.T) {
	s := newJournaled(t, "a", "b")
	s.submit("x", "x")
	s.m.config.Watchdog = time.Second
	s.crash()
	s.rejoin("b", "")
	s.submit("y", "y<-x")
	s.skip()

	for range 5 {
		s.wait(time.Second)
	}
	s.expect()

	s.contains(strings.Join(s.m.Explain(ks("y")[0]), "\n"),
		"x was recovered after a scheduler restart and is waiting for 1 worker to reconnect (a)")
	if target, closing := s.m.AdaptiveTarget(0), s.m.WorkersToClose(ScaleDown{N: -1}); target != 2 ||
		len(closing) > 0 || s.m.CountRecovering() != 1 {
		t.Errorf("target %d, closing %v, %d recovering", target, closing, s.m.CountRecovering())
	}
	if n := len(s.m.watchdog.watched); n > 0 {
		t.Errorf("the watchdog has %d suspects", n)
	}
}

func TestProgress_CountsCurrentTasksOnce(t *testing.T) {
	s := newScript(t)
	want := func(done, erred int) {
		t.Helper()
		if w := s.m.Prefixes()[0].Work; w.Done != done || w.Erred != erred {
			t.Fatalf("got %+v, want %d done and %d erred", w, done, erred)
		}
	}

	for range 2 { // the second run starts from zero
		s.join("a")
		s.submit("x-1 x-2", "x-1", "x-2")
		want(0, 0)

		s.finish("a", "x-1")
		want(1, 0)

		s.leave("a")
		want(0, 0)

		s.join("b")
		s.finish("b", "x-1")
		s.release("x-1")
		s.fail("b", "x-2")
		s.release("x-2")
		s.leave("b")
		s.wait(time.Minute)
		want(1, 1)
	}
}

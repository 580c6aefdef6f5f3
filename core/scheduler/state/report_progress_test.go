package state

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/wire"
)

func TestRunning_FollowsHeartbeatsAndThreads(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation = 4 })
	s.do(AddWorker{Address: "w", Name: "w", NThreads: 1, Status: "running"})
	s.submit("a-1 b-1 c-1", "a-1", "b-1", "c-1")

	check := func(prefix string, threads, queued int) {
		t.Helper()

		load := s.m.ProgramLoads()[0]
		if got := s.m.RunningByPrefix(); !maps.Equal(got, map[string]int{prefix: 1}) || load.Threads != threads || load.Queued != queued {
			t.Errorf("running: %v, load: %+v", got, load)
		}
	}
	report := func(keys ...string) {
		e := Heartbeat{Address: "w"}
		for _, key := range keys {
			e.Executing = append(e.Executing, KeyDuration{Key: wire.StrKey(key), Seconds: 2})
		}
		s.do(e)
	}

	s.wait(2 * time.Second)
	report("b-1")
	check("b", 1, 2)

	s.secede("w", "b-1")
	report("b-1", "c-1")
	check("c", 1, 1)

	now := s.m.event.wall
	for _, step := range s.m.Timeline(now.Add(-time.Minute), now) {
		if step.Of("b").Compute > 0 {
			t.Errorf("a task that has seceded uses a thread: %+v", step)
		}
	}

	s.secede("w", "a-1")
	s.secede("w", "c-1")
	report("a-1")
	check("a", 0, 0)
}

func TestRunning_UnlistedPrefixesAreOthers(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("a-1", "a-1")

	// Idle prefixes with more tasks displace the running one.
	for i := range history.MaxPrefixes {
		p := s.m.getOrAddPrefix(fmt.Sprint("p", i))
		p.counts[Memory] = 2
		s.m.tasks.listPrefix(p)
	}

	if got := s.m.RunningByPrefix(); !maps.Equal(got, map[string]int{history.Others: 1}) {
		t.Errorf("got %v", got)
	}
}

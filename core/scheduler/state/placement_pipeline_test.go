package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

func TestStalledTasks_TakeNoSlot(t *testing.T) {
	s := newScript(t, func(c *Config) { c.WorkerSaturation, c.PipelineDuration = 1, 0 })
	silentFor := func(silence string) {
		s.do(Heartbeat{Address: "u", Metrics: wire.Metrics{Extra: map[string]any{wire.SilentPython: silence}}})
		s.wait(time.Second)
	}

	s.join("u", "v")
	s.data("d", "u", 10)
	s.status("u", "paused")
	s.submit("x", "x<-d")
	s.submit("a b", "a", "b")
	silentFor("1s")
	s.states("x processing", "a queued", "b queued")
	silentFor("1m5s")

	s.states("x processing", "a processing", "b queued")
	if reason := strings.Join(s.m.Explain(ks("x")[0]), "\n"); !strings.Contains(reason, "on u, where a task has held the GIL for 1m5s") {
		t.Errorf("x waits, because %s", reason)
	}

	silentFor("")
	s.finish("v", "a")
	s.states("x processing", "b queued")
}

func TestSequentialCalls_ChangeWorkers(t *testing.T) {
	for _, tt := range []struct {
		name         string
		duration     time.Duration
		laterChanges int
	}{
		{"short", time.Microsecond, 2},
		{"long", time.Second, 2 * streakLength},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newScript(t)
			s.join("u", "v")

			calls := 0
			previous := ""
			changesIn := func(n int) (changes int) {
				for range n {
					calls++
					key := fmt.Sprint("call-", calls)
					s.submit(key, key)

					address := s.m.tasks.Get(ks(key)[0]).processingOn.address
					if address != previous {
						changes++
					}
					previous = address

					s.timed(address, key, tt.duration)
					s.release(key)
				}
				return changes
			}

			if n := changesIn(streakLength); n != streakLength {
				t.Errorf("%d of the first %d calls changed workers, want all", n, streakLength)
			}
			if n := changesIn(2 * streakLength); n != tt.laterChanges {
				t.Errorf("%d of the later calls changed workers, want %d", n, tt.laterChanges)
			}
		})
	}
}

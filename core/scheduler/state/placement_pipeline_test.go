package state

import (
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

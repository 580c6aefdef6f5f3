package scheduler

import (
	"testing"
	"testing/synctest"
	"time"
)

// The topics are removed after a delay, unless the peer has reconnected.
func TestTopics_RemovedWithPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, func(s *Options) { s.EventsCleanupDelay, s.ClientGrace = time.Nanosecond, -1 })
		const address = "tcp://127.0.0.1:1001"
		w := newWorker(t, s, address, 1)
		c := newClient(t, s, "c")
		eventually(t, s, "the client is known", func() bool { return s.loop.Session().Client("c") != nil })

		for _, topic := range []string{address, "c"} {
			if got := mustRequest(t, s, "events", "topic", topic).([]any); len(got) == 0 {
				t.Errorf("no events of %s", topic)
			}
		}

		w.stop()
		c.stop()
		eventually(t, s, "the topics are gone", func() bool {
			return len(s.loop.Topics().Events(address)[address])+len(s.loop.Topics().Events("c")["c"]) == 0
		})
		if got := mustRequest(t, s, "events", "topic", "all").([]any); len(got) < 4 {
			t.Errorf("all: %v", got)
		}
	})
}

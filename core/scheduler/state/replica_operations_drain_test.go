package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// The running task may be the one that waits for the replication.
func TestReplicate_PassesDrainThatWaitsForTasks(t *testing.T) {
	s := newScript(t)
	s.join("u", "v", "w")
	s.scatter("c", "v", "x")
	s.submit("a", onWorker("a", "u"))
	s.do(Retire{ID: 1, Address: "u", Timeout: time.Hour})
	s.skip()

	s.do(Replicate{ID: 2, Keys: []wire.Key{wire.StrKey("x")}, N: 2, Timeout: time.Hour})
	s.expect("w: fetch x=[v]")
	s.replica("w", "x")
	if got := s.done(); got != "2 OK" {
		t.Errorf("ends: %s", got)
	}
}

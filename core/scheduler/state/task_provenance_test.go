package state

import (
	"fmt"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

func (s *script) joinWithClass(worker string) {
	s.t.Helper()
	s.do(AddWorker{Address: worker, NThreads: 1, Status: "running", Capabilities: Capabilities{GDask: true, WantsOrigins: true}})
}

func (s *script) hasOrigin(worker, key, client string, earlierAttempts int) {
	s.t.Helper()
	if msg := s.run(worker, key); msg.Client != client || msg.EarlierAttempts != earlierAttempts {
		s.t.Fatalf("%s has client %q and %d earlier attempts, want %q and %d",
			key, msg.Client, msg.EarlierAttempts, client, earlierAttempts)
	}
}

func TestOrigin_CountsAttemptsAcrossRestart(t *testing.T) {
	s := newJournaled(t, "plain")
	x := taskDef("x")
	x.Retries = 5
	s.submit("x", x)
	s.fail("plain", "x")
	s.hasOrigin("plain", "x", "", 0)

	s.joinWithClass("a")
	s.lose("plain")
	s.hasOrigin("a", "x", "c", 2)

	s.crash()
	s.joinWithClass("a")
	s.fail("a", "x")
	s.hasOrigin("a", "x", "c", 3)
}

// A small graph pulls the tasks that it needs into the lanes of its own client.
func TestOrigin_SurvivesChangeOfShare(t *testing.T) {
	s := newScript(t, noFailFast)
	s.joinWithClass("a")
	for i := range 2 * minLargeTasks {
		key := fmt.Sprint("x-", i)
		s.submit(key, key)
	}

	s.do(UpdateGraph{Client: "other", Keys: ks("x-20")})
	if client := s.m.tasks.Get(wire.StrKey("x-20")).lane.share.client; client != "other" {
		t.Fatalf("the task is in the share of %s", client)
	}

	nested := graph("child", "child")
	nested.Client = "worker-client"
	nested.SubmittingTask = wire.StrKey("x-20")
	s.do(nested)

	for w := s.m.workers.byAddress["a"]; len(w.processing) > 0; {
		s.finish("a", w.processing[0].key.String())
	}
	s.hasOrigin("a", "x-20", "c", 0)
	s.hasOrigin("a", "child", "c", 0)
}

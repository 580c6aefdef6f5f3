package pool

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestJoinTimeout_ExcludesSuspension(t *testing.T) {
	p := New(Settings{ListInterval: time.Second, JoinTimeout: time.Minute})
	now := time.Unix(1e9, 0)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})
	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Running}}})
	w := p.workers[0]

	p.Apply(now.Add(2*time.Minute), Tick{})
	if w.stage != stageNeeded {
		t.Fatal("the suspension counted against the worker")
	}

	p.Apply(now.Add(3*time.Minute), Tick{})
	if w.stage == stageNeeded {
		t.Error("a worker that never joins is kept")
	}
}

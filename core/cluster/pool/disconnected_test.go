package pool

import (
	"slices"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/clustermanager"
)

func TestDisconnected_DeletedJobIsReportedImmediately(t *testing.T) {
	p := New(Settings{ListInterval: time.Minute})
	now := time.Unix(1e9, 0)
	p.Apply(now, scaleTo(1))
	p.Apply(now, Submitted{})
	p.Apply(now, Listed{Jobs: []clustermanager.JobStatus{{ID: "job-1", State: clustermanager.Running}}})
	p.Apply(now, Connected{Workers: []Member{{Name: "0", Ready: true}}})

	actions := p.Apply(now, Connected{Workers: []Member{{Name: "0", Ready: true, Disconnected: true}}})
	if !slices.Contains(actions, Action(List{})) {
		t.Fatalf("the jobs are not listed: %v", actions)
	}

	actions = p.Apply(now, Listed{})
	isReport := func(a Action) bool {
		_, ok := a.(Report)
		return ok
	}
	if !slices.ContainsFunc(actions, isReport) {
		t.Errorf("the exit is not reported: %v", actions)
	}
}

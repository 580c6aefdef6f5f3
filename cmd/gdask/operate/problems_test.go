package operate

import (
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/status"
)

// A crash-looping worker spends most of its time starting.
func TestProblems_RestartingWorkers(t *testing.T) {
	exit := status.Exit{Worker: "0", SecondsAgo: 5, Cause: "exit code 3"}
	s := &status.Cluster{Exits: status.Exits{Count: 2, Latest: []status.Exit{exit, exit}}}
	text := workerTable(newWorkerViews(s, []scaling.Pool{{Workers: []scaling.Worker{{Name: "0", State: scaling.Starting}}}}))
	if !strings.Contains(text, "2, last 5s ago: exit code 3") {
		t.Error(text)
	}
}

func TestProblems_FullDisk(t *testing.T) {
	for state, want := range map[string]string{
		"paused":  "worker 0 is paused because it cannot spill results to disk: no space left on device",
		"running": "worker 0 cannot spill results to disk: no space left on device",
	} {
		s := &status.Cluster{Workers: []status.Worker{{Name: "0", Status: state, DiskProblem: "no space left on device"}}}
		if got := strings.Join(sentences(s.Problems(), status.Problem), "\n"); got != want {
			t.Errorf("%s: %s", state, got)
		}
	}
}

func TestProblems_IgnoredTimeout(t *testing.T) {
	s := &status.Cluster{Workers: []status.Worker{{Name: "0", Status: "running", OverdueFunctions: "slow-1 (for 3s)"}}}
	if got := sentences(s.Problems(), status.Problem); len(got) != 1 || got[0] != "worker 0 is still running functions that timed out: slow-1 (for 3s)" {
		t.Errorf("%q", got)
	}
}

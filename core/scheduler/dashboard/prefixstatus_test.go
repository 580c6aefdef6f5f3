package dashboard

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

func TestTimeLeftFollowsTheThreadsThatAKindHas(t *testing.T) {
	p := status.Prefix{Name: "x", Tasks: status.Tasks{"queued": 100}, Runs: status.Runs{Count: 10, ComputeSeconds: 20}}
	steps := []history.Step{{Start: 0, End: 1}, {Start: 1, End: 2, Kinds: []history.KindTime{{Kind: "x", Compute: 2}}}}
	if now, later := *secondsLeft(&p, steps, 8), *secondsLeft(&p, steps[:1], 8); now != 100 || later != 25 {
		t.Errorf("%g s with two threads, and %g s with all", now, later)
	}
	if p.Runs = (status.Runs{}); secondsLeft(&p, steps, 8) != nil {
		t.Error("there is an estimate before the first run")
	}
}

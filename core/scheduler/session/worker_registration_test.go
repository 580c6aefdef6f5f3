package session

import (
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func TestReturningWorker_KeepsWorkByEpoch(t *testing.T) {
	const runID = 1000
	current := wire.Epoch{Cluster: "a", Number: 2}
	held := wire.StrKey("held")
	running := wire.StrKey("running")

	for name, c := range map[string]struct {
		last                  wire.Epoch
		keepsResult, keepsRun bool
	}{
		"previous scheduler": {last: wire.Epoch{Cluster: "a", Number: 1}, keepsResult: true, keepsRun: true},
		"same scheduler":     {last: current, keepsResult: true},
		"other cluster":      {last: wire.Epoch{Cluster: "b", Number: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, Config{Journaled: true})
			h.Recover(wire.Epoch{Cluster: "a", Number: 1}, Saved{State: new(record.State)})
			h.connect("c")

			spec := wire.StringOpaque("spec")
			tasks := []wire.TaskDef{{Key: held, RunSpec: spec}, {Key: running, RunSpec: spec}}
			h.Apply(state.UpdateGraph{Client: "c", Tasks: tasks, Keys: []wire.Key{held, running}})

			saved := new(record.State)
			records, _ := h.Commit()
			saved.Apply(records...)
			h = newHarness(t, Config{Journaled: true})
			h.Recover(current, Saved{State: saved})

			last := map[string]any{"cluster": c.last.Cluster, "number": c.last.Number}
			extra, err := wire.OpaqueOf(map[string]any{lastEpochField: last})
			if err != nil {
				t.Fatal(err)
			}
			h.join(&wire.RegisterWorker{
				Address:  "w",
				Status:   "running",
				NThreads: 2,
				Extra:    extra,
				Held:     wire.KeySizes{{Key: held, Nbytes: 8}},
				Running:  []wire.RunningTask{{Key: running, RunID: runID}},
			})

			if got, _ := h.Machine().State(held); (got == state.Memory) != c.keepsResult {
				t.Errorf("the result is %v; want it kept: %t", got, c.keepsResult)
			}
			if got := h.Machine().CurrentRun(running).ID; (got == runID) != c.keepsRun {
				t.Errorf("the task has run %d; want run %d kept: %t", got, runID, c.keepsRun)
			}
		})
	}
}

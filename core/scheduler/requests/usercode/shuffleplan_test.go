package usercode

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/wire"
)

func barrierWithPlan(t *testing.T, names, positions []any) wire.Opaque {
	t.Helper()

	plan := map[string]any{"run": []byte("N."), "partitions": []byte("]."), "names": names, "positions": positions}
	header, err := wire.AppendValue(nil, map[string]any{"pickled-obj": []byte("N."), "gdask-shuffle": plan})
	if err != nil {
		t.Fatal(err)
	}
	return wire.Opaque{Frames: [][]byte{header}}
}

func TestShufflePlan_MatchesDask(t *testing.T) {
	for partitions := 1; partitions < 50; partitions++ {
		for workers := 1; workers < 50; workers++ {
			for p := range partitions {
				position := uint64(p) << positionBits / uint64(partitions)
				if got, want := workerIndex(position, workers), workers*p/partitions; got != want {
					t.Fatalf("partition %d of %d with %d workers: got worker %d, want %d", p, partitions, workers, got, want)
				}
			}
		}
	}
}

func TestShufflePlan_JoinSidesAgree(t *testing.T) {
	planner, err := plannerFor(barrierWithPlan(t, []any{"0", "1", "2"}, []any{0, 1, int64(1) << 39}), nil)
	if err != nil {
		t.Fatal(err)
	}

	request := &graph.ShuffleRequest{
		RunID:            2,
		Workers:          []string{"a", "b", "c"},
		PartitionWorkers: [][]byte{[]byte(`{"1": "d", "7": "e"}`)},
	}

	run, err := planner.NewShuffleRun(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}

	var got map[string]string
	if err := json.Unmarshal(run.PartitionWorkers, &got); err != nil {
		t.Fatal(err)
	}
	if want := (map[string]string{"0": "a", "1": "d", "2": "b"}); !maps.Equal(got, want) {
		t.Errorf("got partitions %v, want %v", got, want)
	}
	if want := []string{"a", "b", "d"}; !slices.Equal(run.OutputWorkers, want) {
		t.Errorf("got workers %v, want %v", run.OutputWorkers, want)
	}
}

func TestShufflePlan_Invalid(t *testing.T) {
	for want, barrier := range map[string]wire.Opaque{
		"require a graph reader":        {},
		"2 partitions have 1 positions": barrierWithPlan(t, []any{"0", "1"}, []any{0}),
		"position of partition 0":       barrierWithPlan(t, []any{"0"}, []any{int64(1) << positionBits}),
	} {
		if _, err := plannerFor(barrier, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}

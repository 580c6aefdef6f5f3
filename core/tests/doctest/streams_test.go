package doctest_test

import (
	"context"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
)

type Count struct {
	Word string
	N    int
}

var restart = gdask.Define("restart", func(_ context.Context, counts []Count) ([]Count, error) { return counts, nil })

func TestStreams_CheckpointDropsHistory(t *testing.T) {
	ctx := t.Context()
	client := connectToTwoWorkers(t)

	counts := restart.Map(ctx, client, [][]Count{{{"a", 1}}, {{"b", 2}}})
	for range 10 {
		next := restart.AfterEach(ctx, client, counts)
		gdask.Release(counts...)
		counts = next
	}

	checkpoint := func() error {
		rows, err := gdask.Gather(ctx, counts)
		if err != nil {
			return err
		}
		gdask.Release(counts...)
		counts = restart.Map(ctx, client, rows)
		return nil
	}
	if err := checkpoint(); err != nil {
		t.Fatal(err)
	}
	defer gdask.Release(counts...)

	rows, err := gdask.Gather(ctx, counts)
	if err != nil || !slices.Equal(slices.Concat(rows...), []Count{{"a", 1}, {"b", 2}}) {
		t.Errorf("got %v, %v", rows, err)
	}
	if s, err := client.Admin().Status(ctx); err != nil || s.Tasks.Total() != len(counts) {
		t.Errorf("the scheduler has %d tasks: %v", s.Tasks.Total(), err)
	}
}

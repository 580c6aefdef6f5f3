package dashboard

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/core/scheduler/state/history"
)

func TestMemoryChart_KeepsShortPeak(t *testing.T) {
	c := newMemoryChart([]history.MemoryStep{
		{Start: 1003, End: 1502, Memory: history.Memory{Process: 10, Limit: 50}},
		{Start: 1502, End: 1503, Memory: history.Memory{Process: 90, Managed: 60, Spilled: 7, Limit: 100}},
		{Start: 1503, End: 1901, Memory: history.Memory{Process: 20, Limit: 200}},
	})
	if c.Start != 1003 || c.End != 1901 || c.Step != 5 || len(c.Process) != maxPoints {
		t.Fatalf("%d points of %d s from %d to %d", len(c.Process), c.Step, c.Start, c.End)
	}
	if got := slices.Concat(c.Process[99:102], c.Managed[99:102], c.Spilled[99:102], c.Limit[99:102]); !slices.Equal(got,
		[]int64{10, 90, 20, 0, 60, 0, 0, 7, 0, 50, 100, 200}) {
		t.Errorf("around the peak: %v", got)
	}
}

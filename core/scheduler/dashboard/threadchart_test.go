package dashboard

import (
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

func TestThreadChart_Means(t *testing.T) {
	var steps []history.Step
	for second := int64(1001); second < 1901; second++ {
		s := history.Step{Start: second, End: second + 1, Threads: 16, Disk: 1}
		for k := range 12 {
			s.Prefixes = append(s.Prefixes, history.PrefixTime{Prefix: fmt.Sprint("k", k), Compute: float64(k+1) / 10})
		}
		steps = append(steps, s)
	}

	var prefixes []status.Prefix
	for k := range 12 {
		prefixes = append(prefixes, status.Prefix{Name: fmt.Sprint("k", k), Colour: k % history.SafeColors})
	}

	c := newThreadChart(steps, prefixes, time.Unix(5000, 0))
	if c.Start != 1000 || c.Step != 5 || len(c.Idle) != maxPoints || len(c.Kinds) != maxSeries+1 ||
		c.Kinds[0].Name != "k11" || c.Kinds[0].Colour != 3 {
		t.Fatalf("%d points of %d s from %d, with %d kinds", len(c.Idle), c.Step, c.Start, len(c.Kinds))
	}

	for i := range c.Idle { // including the shorter first and last periods
		if got := fmt.Sprint(c.Kinds[0].Threads[i], c.Kinds[maxSeries].Threads[i], c.Disk[i], c.Idle[i]); got != "1.2 0.3 1 7.2" {
			t.Fatalf("point %d is %s", i, got)
		}
	}
}

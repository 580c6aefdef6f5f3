package dashboard

import "testing"

func TestTaskStream_OverlapUsesSeparateLanes(t *testing.T) {
	run := func(key string, start, stop float64) streamRun {
		return streamRun{Key: key, Worker: "w", Compute: [2]float64{start, stop}}
	}

	p := newTaskStreamPlot([]streamRun{run("a", 1, 3), run("b", 2, 4), run("c", 3, 5)})
	if len(p.Bars) != 3 || p.Bars[0].Y != p.Bars[2].Y || p.Bars[0].Y == p.Bars[1].Y || len(p.Lanes) != 1 ||
		p.Height != 2*laneHeight+axisHeight {
		t.Errorf("%+v", p)
	}
}

func TestTaskStream_RoundAxisTicks(t *testing.T) {
	for least, want := range map[float64]float64{0.21: 0.5, 1: 1, 1.01: 2, 6: 10, 350: 500} {
		if got := roundInterval(least); got != want {
			t.Errorf("the interval for at least %g is %g, want %g", least, got, want)
		}
	}
}

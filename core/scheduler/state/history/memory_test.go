package history

import (
	"math"
	"testing"
	"time"
)

func TestMemory_DownsamplingKeepsPeaks(t *testing.T) {
	const start, spike, busy, end = 1_000_000, 1_020_000, 1_040_000, 1_060_000
	h := New(0)
	for second := int64(start); second < end; second++ {
		m := Memory{Process: 100 << 20, Limit: 4 << 30}
		if second == spike { // lasts for one sample, between two long idle periods
			h.SampleMemory(time.Unix(second, 0),
				&Memory{Process: 3 << 30, Spilled: 1 << 30, Limit: 8 << 30, MaxUtilization: 0.9, Worker: "a"})
		} else if second >= busy {
			m.Process += second % 2 << 28
		}
		h.SampleMemory(time.Unix(second, 5e8), &m)
	}

	steps, peak := h.MemorySteps(0, math.MaxInt64)
	if want := (Memory{Process: 3 << 30, Spilled: 1 << 30, Limit: 8 << 30, MaxUtilization: 0.9, Worker: "a"}); peak != want || len(steps) > maxMemorySteps {
		t.Errorf("%d steps with the peak %+v", len(steps), peak)
	}

	for i := 1; i < len(steps); i++ {
		if steps[i].Start != steps[i-1].End {
			t.Fatalf("%+v follows %+v", steps[i], steps[i-1])
		}
	}

	for _, period := range [][2]int64{{start, spike}, {spike + 1, busy}} {
		if steps, peak := h.MemorySteps(period[0], period[1]); len(steps) != 1 || peak.Process != 100<<20 {
			t.Errorf("idle period %v has %d steps with the peak %+v", period, len(steps), peak)
		}
	}
}

func TestMemory_KeepsSlowGrowth(t *testing.T) {
	h := New(0)
	for second := range int64(1000) {
		h.SampleMemory(time.Unix(second, 0), &Memory{Process: (1000 + second) << 20})
	}
	if _, peak := h.MemorySteps(0, 500); peak.Process < 1499<<20 || peak.Process > 1515<<20 {
		t.Errorf("the first half peaks at %d MiB", peak.Process>>20)
	}
}

package dashboard

import (
	"math"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
)

// memoryChart shows the memory of all workers over time. Values are the highest of each period, in bytes.
type memoryChart struct {
	Start   int64   `json:"start"` // in Unix seconds
	End     int64   `json:"end"`
	Step    int64   `json:"step"` // periods begin at multiples of it
	Process []int64 `json:"process"`
	Managed []int64 `json:"managed"`
	Spilled []int64 `json:"spilled"`
	Limit   []int64 `json:"limit"` // 0 without a limit
}

// latestMemory returns the memory use during the steps of the thread chart, or the whole
// current work if that is longer. It stops soon after the work, which therefore remains
// visible on an idle cluster.
func latestMemory(m *state.Machine, steps []history.Step, now time.Time) []history.MemoryStep {
	const minAfterWork = 10 // seconds
	from := now.Add(-chartWindow).Unix()
	to := now.Unix() + 1
	if len(steps) > 0 {
		from = steps[0].Start
		to = steps[len(steps)-1].End
		if work := m.Work(); work.Number > 0 {
			from = min(from, work.Start().Unix())
		}
		to += max((to-from)/10, minAfterWork)
	}

	memory, _ := m.History().MemorySteps(from, to)
	return memory
}

func newMemoryChart(steps []history.MemoryStep) memoryChart {
	c := memoryChart{Step: 1, Process: []int64{}, Managed: []int64{}, Spilled: []int64{}, Limit: []int64{}}
	if len(steps) == 0 {
		return c
	}

	c.Start = steps[0].Start
	c.End = steps[len(steps)-1].End
	c.Step = int64(math.Ceil(roundInterval(float64(c.End-c.Start) / (maxPoints - 1))))

	first := c.Start / c.Step
	points := make([]history.Memory, (c.End-1)/c.Step-first+1)
	for i := range steps {
		for p := steps[i].Start / c.Step; p*c.Step < steps[i].End; p++ {
			points[p-first].Raise(&steps[i].Memory)
		}
	}

	for _, p := range points {
		c.Process = append(c.Process, p.Process)
		c.Managed = append(c.Managed, p.Managed)
		c.Spilled = append(c.Spilled, p.Spilled)
		c.Limit = append(c.Limit, p.Limit)
	}
	return c
}

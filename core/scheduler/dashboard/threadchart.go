package dashboard

import (
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// chartWindow is how much recent activity the status page covers.
	chartWindow = 15 * time.Minute

	// maxPoints is the length of a series, and maxSeries is the number of task prefixes
	// that get their own.
	maxPoints = 181
	maxSeries = 10
)

// threadChart shows how threads spent each time period. Values are average thread counts.
type threadChart struct {
	Start    int64          `json:"start"` // start of the first period, in Unix seconds
	Step     int64          `json:"step"`  // period length in seconds
	Kinds    []prefixSeries `json:"kinds"` // sorted by total time, descending
	Transfer []float64      `json:"transfer"`
	Disk     []float64      `json:"disk"`
	Idle     []float64      `json:"idle"`
	Reading  []float64      `json:"reading"`  // the part of Idle in which the scheduler read graphs
	Reserved []float64      `json:"reserved"` // additional threads of multithreaded tasks
}

type prefixSeries struct {
	Name    string    `json:"name"`
	Colour  int       `json:"colour"`
	Threads []float64 `json:"threads"`
}

// latestSteps returns the timeline leading up to the most recent work, so that it remains
// visible after the cluster goes idle.
func latestSteps(m *state.Machine, now time.Time) []history.Step {
	steps := m.Timeline(m.History().LastWork().Add(-chartWindow), now)
	for len(steps) > 0 && steps[0].IsIdle() {
		steps = steps[1:]
	}
	return steps
}

func newThreadChart(steps []history.Step, prefixes []status.Prefix, now time.Time) threadChart {
	const lastSample = 300 * time.Millisecond // maximum age of the last sample
	for len(steps) > 1 && steps[len(steps)-1].End > now.Add(-lastSample).Unix() {
		steps = steps[:len(steps)-1] // drop the incomplete step
	}

	c := threadChart{
		Step:     1,
		Kinds:    []prefixSeries{},
		Transfer: []float64{},
		Disk:     []float64{},
		Idle:     []float64{},
		Reading:  []float64{},
		Reserved: []float64{},
	}
	if len(steps) == 0 {
		return c
	}

	first := steps[0].Start
	end := steps[len(steps)-1].End
	c.Step = int64(math.Ceil(roundInterval(float64(end-first) / (maxPoints - 1))))
	c.Start = first - first%c.Step // keep period boundaries stable across snapshots

	points := int((end-1-c.Start)/c.Step) + 1
	c.Transfer = make([]float64, points)
	c.Disk = make([]float64, points)
	c.Idle = make([]float64, points)
	c.Reading = make([]float64, points)
	c.Reserved = make([]float64, points)

	series := c.addSeries(steps, prefixes, points)
	for i := range steps {
		s := &steps[i]
		_, transfer, disk, idle := s.Time()

		// Spread the step over the periods that it overlaps.
		for p := (s.Start - c.Start) / c.Step; c.Start+p*c.Step < s.End; p++ {
			from := max(c.Start+p*c.Step, first)
			to := min(c.Start+(p+1)*c.Step, end)
			part := float64(min(to, s.End)-max(from, s.Start)) / s.Length() / float64(to-from)
			c.Transfer[p] += part * transfer
			c.Disk[p] += part * disk
			c.Idle[p] += part * idle
			c.Reading[p] += part * min(s.Reading, idle)
			c.Reserved[p] += part * s.Reserved

			for _, k := range s.Prefixes {
				if k.Compute > 0 {
					series[k.Prefix][p] += part * k.Compute
				}
			}
		}
	}

	c.round()
	return c
}

// addSeries creates the chart's series and maps each task prefix to the one it contributes to.
func (c *threadChart) addSeries(steps []history.Step, prefixes []status.Prefix, points int) map[string][]float64 {
	names, _ := history.ComputeByPrefix(steps)
	series := map[string][]float64{}
	var others []float64
	for _, name := range names {
		i := slices.IndexFunc(prefixes, func(p status.Prefix) bool { return p.Name == name })
		if i >= 0 && len(c.Kinds) < maxSeries {
			series[name] = make([]float64, points)
			c.Kinds = append(c.Kinds, prefixSeries{Name: name, Colour: prefixes[i].Colour, Threads: series[name]})
			continue
		}

		if others == nil {
			others = make([]float64, points)
		}
		series[name] = others
	}

	if others != nil {
		c.Kinds = append(c.Kinds, prefixSeries{Name: history.Others, Colour: -1, Threads: others})
	}
	return series
}

// round rounds all values to keep the JSON small.
func (c *threadChart) round() {
	all := [][]float64{c.Transfer, c.Disk, c.Idle, c.Reading, c.Reserved}
	for _, k := range c.Kinds {
		all = append(all, k.Threads)
	}

	for _, values := range all {
		for i, v := range values {
			values[i] = math.Round(v*1000) / 1000
		}
	}
}

// roundInterval returns the smallest value of 1, 2 or 5 times a power of ten that is not
// less than least.
func roundInterval(least float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(least)))
	for _, n := range []float64{1, 2, 5} {
		if n*unit >= least {
			return n * unit
		}
	}
	return 10 * unit
}

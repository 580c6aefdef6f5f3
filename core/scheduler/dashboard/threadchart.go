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
	// chartTime is how much of the latest work the status page is about.
	chartTime = 15 * time.Minute
	// maxPoints is the length of a series, and maxSeries how many kinds have one of their own.
	maxPoints = 181
	maxSeries = 10
)

// threadChart says for each period of time what the threads did. Values are mean numbers of threads.
type threadChart struct {
	Start    int64        `json:"start"` // of the first period, in Unix seconds
	Step     int64        `json:"step"`  // seconds of each period
	Kinds    []kindSeries `json:"kinds"` // those with the most time first
	Transfer []float64    `json:"transfer"`
	Disk     []float64    `json:"disk"`
	Idle     []float64    `json:"idle"`
}

type kindSeries struct {
	Name    string    `json:"name"`
	Colour  int       `json:"colour"`
	Threads []float64 `json:"threads"`
}

// latestSteps end with the last work, so that they stay for those who come late.
func latestSteps(m *state.Machine, now time.Time) []history.Step {
	steps := m.Timeline(m.History().LastWork().Add(-chartTime), now)
	for len(steps) > 0 && steps[0].Quiet() {
		steps = steps[1:]
	}
	return steps
}

func newThreadChart(steps []history.Step, prefixes []status.Prefix, now time.Time) threadChart {
	const lastSample = 300 * time.Millisecond // may be so long ago
	for len(steps) > 1 && steps[len(steps)-1].End > now.Add(-lastSample).Unix() {
		steps = steps[:len(steps)-1] // it is not complete
	}
	c := threadChart{Step: 1, Kinds: []kindSeries{}, Transfer: []float64{}, Disk: []float64{}, Idle: []float64{}}
	if len(steps) == 0 {
		return c
	}
	first, end := steps[0].Start, steps[len(steps)-1].End
	c.Step = int64(math.Ceil(roundInterval(float64(end-first) / (maxPoints - 1))))
	c.Start = first - first%c.Step // so that the periods stay the same from one snapshot to the next
	points := int((end-1-c.Start)/c.Step) + 1
	c.Transfer, c.Disk, c.Idle = make([]float64, points), make([]float64, points), make([]float64, points)
	series := c.addSeries(steps, prefixes, points)
	for i := range steps {
		s := &steps[i]
		_, transfer, disk, idle := s.Time()
		for p := (s.Start - c.Start) / c.Step; c.Start+p*c.Step < s.End; p++ {
			from, to := max(c.Start+p*c.Step, first), min(c.Start+(p+1)*c.Step, end)
			part := float64(min(to, s.End)-max(from, s.Start)) / s.Length() / float64(to-from)
			c.Transfer[p] += part * transfer
			c.Disk[p] += part * disk
			c.Idle[p] += part * idle
			for _, k := range s.Kinds {
				if k.Compute > 0 {
					series[k.Kind][p] += part * k.Compute
				}
			}
		}
	}
	c.round()
	return c
}

// addSeries returns the series that each kind adds to.
func (c *threadChart) addSeries(steps []history.Step, prefixes []status.Prefix, points int) map[string][]float64 {
	names, _ := history.ComputeByKind(steps)
	series, others := map[string][]float64{}, []float64(nil)
	for _, name := range names {
		if i := slices.IndexFunc(prefixes, func(p status.Prefix) bool { return p.Name == name }); i >= 0 && len(c.Kinds) < maxSeries {
			series[name] = make([]float64, points)
			c.Kinds = append(c.Kinds, kindSeries{name, prefixes[i].Colour, series[name]})
			continue
		}
		if others == nil {
			others = make([]float64, points)
		}
		series[name] = others
	}
	if others != nil {
		c.Kinds = append(c.Kinds, kindSeries{history.Others, -1, others})
	}
	return series
}

// round keeps the JSON short.
func (c *threadChart) round() {
	all := [][]float64{c.Transfer, c.Disk, c.Idle}
	for _, k := range c.Kinds {
		all = append(all, k.Threads)
	}
	for _, values := range all {
		for i, v := range values {
			values[i] = math.Round(v*1000) / 1000
		}
	}
}

// roundInterval returns the smallest of 1, 2, 5, 10, 20 and so on, or of their fractions, that is not below least.
func roundInterval(least float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(least)))
	for _, n := range []float64{1, 2, 5} {
		if n*unit >= least {
			return n * unit
		}
	}
	return 10 * unit
}

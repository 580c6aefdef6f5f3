package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/gdask/gdask/core/scheduler/state/history"
)

// Plot dimensions, in pixels.
const (
	plotWidth  = 1200
	labelWidth = 180 // worker names, left of the bars
	laneHeight = 14
	axisHeight = 20
	tickWidth  = 40 // room for a tick label
	maxTicks   = 6
)

// serveStreamDrawing serves the task stream for embedding in other pages. The "runs"
// query parameter sets the number of runs.
func (d *Dashboard) serveStreamDrawing(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(r.URL.Query().Get("runs"))
	if err != nil || n < 1 {
		n = history.StreamLength
	}

	ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
	defer cancel()

	stream, err := d.latestRuns(ctx, 0, n)
	if err != nil {
		writeUnavailable(w, err)
		return
	}

	html, err := d.render("taskstream", newTaskStreamPlot(stream.Runs))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	write(w, http.StatusOK, htmlText, html)
}

// taskStreamPlot is an SVG rendering of the task stream that needs no JavaScript. Time
// runs from left to right, with one bar per task phase and one lane per worker thread.
type taskStreamPlot struct {
	Width, Height int
	Bars          []bar
	Lanes         []label // worker names
	Ticks         []label // time axis
}

type bar struct {
	X, Width      float64
	Y, Height     int
	Fill, Tooltip string
}

type label struct {
	X, Y int
	Text string
}

// phase is one part of a task run: compute, transfer or disk I/O.
type phase struct {
	Action      string
	Start, Stop float64
	run         *streamRun
}

func (r *streamRun) phases() []phase {
	all := []phase{{Action: "compute", Start: r.Compute[0], Stop: r.Compute[1], run: r}}
	if p := r.Transfer; p != nil {
		all = append(all, phase{Action: "transfer", Start: p[0], Stop: p[1], run: r})
	}
	if p := r.Disk; p != nil {
		all = append(all, phase{Action: "disk", Start: p[0], Stop: p[1], run: r})
	}
	return all
}

func newTaskStreamPlot(runs []streamRun) taskStreamPlot {
	byWorker := map[string][]phase{}
	first, last := math.Inf(1), math.Inf(-1)
	for i := range runs {
		for _, p := range runs[i].phases() {
			byWorker[runs[i].Worker] = append(byWorker[runs[i].Worker], p)
			first = min(first, p.Start)
			last = max(last, p.Stop)
		}
	}

	p := taskStreamPlot{Width: plotWidth}
	if len(runs) == 0 {
		return p
	}

	seconds := max(last-first, 1e-6)
	pixelsPerSecond := (plotWidth - labelWidth) / seconds
	lanes := 0
	for _, worker := range slices.SortedFunc(maps.Keys(byWorker), compareNames) {
		p.Lanes = append(p.Lanes, label{X: 4, Y: lanes*laneHeight + laneHeight - 3, Text: worker})
		lanes += p.addBars(byWorker[worker], lanes, first, pixelsPerSecond)
	}

	p.Height = lanes*laneHeight + axisHeight
	p.addTicks(seconds, pixelsPerSecond)
	return p
}

// addBars draws one worker's phases starting at firstLane and returns the number of lanes
// used. Not all workers report thread IDs, so overlapping phases are simply placed in
// different lanes.
func (p *taskStreamPlot) addBars(phases []phase, firstLane int, start, pixelsPerSecond float64) int {
	slices.SortStableFunc(phases, func(a, b phase) int { return cmp.Compare(a.Start, b.Start) })

	var ends []float64 // end of the last bar in each lane
	for _, ph := range phases {
		lane := slices.IndexFunc(ends, func(end float64) bool { return end <= ph.Start })
		if lane < 0 {
			lane = len(ends)
			ends = append(ends, 0)
		}
		ends[lane] = ph.Stop

		p.Bars = append(p.Bars, bar{
			X:       labelWidth + (ph.Start-start)*pixelsPerSecond,
			Width:   max((ph.Stop-ph.Start)*pixelsPerSecond, 0.5),
			Y:       (firstLane+lane)*laneHeight + 1,
			Height:  laneHeight - 2,
			Fill:    ph.color(),
			Tooltip: fmt.Sprintf("%s: %s, %s", ph.run.Key, ph.Action, formatSeconds(ph.Stop-ph.Start)),
		})
	}

	return len(ends)
}

// addTicks labels the time axis at round intervals.
func (p *taskStreamPlot) addTicks(seconds, pixelsPerSecond float64) {
	interval := roundInterval(seconds / maxTicks)
	for i := 0; ; i++ {
		at := float64(i) * interval
		x := labelWidth + int(at*pixelsPerSecond)
		if i > 2*maxTicks || x > plotWidth-tickWidth {
			return
		}
		p.Ticks = append(p.Ticks, label{X: x, Y: p.Height - 5, Text: fmt.Sprintf("%.6g s", at)})
	}
}

// prefixColors duplicates the palette in ui/src/style.css, since the plot may be embedded
// without the stylesheet.
var prefixColors = [history.Colors]string{
	"#0d49d2", "#d38108", "#008e8d", "#a7d7ff", "#b28bd6", "#f4cb34", "#784586", "#69c48a",
	"#2288ff", "#77ff88", "#ee5588", "#007700", "#ff9988", "#11bbff", "#8855dd", "#886611",
}

const failedColor = "#bb2a2a"

func (p *phase) color() string {
	switch {
	case p.Action == "transfer":
		return "#4d5560"
	case p.Action == "disk", p.run.Colour < 0:
		return "#8d939c"
	case p.run.Failed:
		return failedColor
	}
	return prefixColors[p.run.Colour]
}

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

// Sizes in the plot, in pixels.
const (
	plotWidth  = 1200
	labelWidth = 180 // for the names of workers, left of the bars
	laneHeight = 14
	axisHeight = 20
	tickWidth  = 40 // for the text at a tick
	maxTicks   = 6
)

// serveStreamDrawing serves the task stream for pages of others, with as many runs as the address says.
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

// taskStreamPlot is the task stream as an SVG drawing, for where no script runs: time from left to right, one
// bar for each phase of a task, and a lane for each thread of a worker.
type taskStreamPlot struct {
	Width, Height int
	Bars          []bar
	Lanes         []label // the names of the workers
	Ticks         []label // the time axis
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

// phase is a part of a task's run.
type phase struct {
	Action      string
	Start, Stop float64
	run         *streamRun
}

func (r *streamRun) phases() []phase {
	all := []phase{{"compute", r.Compute[0], r.Compute[1], r}}
	if p := r.Transfer; p != nil {
		all = append(all, phase{"transfer", p[0], p[1], r})
	}
	if p := r.Disk; p != nil {
		all = append(all, phase{"disk", p[0], p[1], r})
	}
	return all
}

func newTaskStreamPlot(runs []streamRun) taskStreamPlot {
	byWorker := map[string][]phase{}
	first, last := math.Inf(1), math.Inf(-1)
	for i := range runs {
		for _, p := range runs[i].phases() {
			byWorker[runs[i].Worker] = append(byWorker[runs[i].Worker], p)
			first, last = min(first, p.Start), max(last, p.Stop)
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
		p.Lanes = append(p.Lanes, label{4, lanes*laneHeight + laneHeight - 3, worker})
		lanes += p.addBars(byWorker[worker], lanes, first, pixelsPerSecond)
	}
	p.Height = lanes*laneHeight + axisHeight
	p.addTicks(seconds, pixelsPerSecond)
	return p
}

// addBars draws the phases of one worker from a lane on, and returns the number of
// lanes that they need. Not all workers name their threads, so phases that overlap go to
// different lanes.
func (p *taskStreamPlot) addBars(phases []phase, firstLane int, start, pixelsPerSecond float64) int {
	slices.SortStableFunc(phases, func(a, b phase) int { return cmp.Compare(a.Start, b.Start) })
	var ends []float64 // of the last bar in each lane
	for _, ph := range phases {
		lane := slices.IndexFunc(ends, func(end float64) bool { return end <= ph.Start })
		if lane < 0 {
			lane = len(ends)
			ends = append(ends, 0)
		}
		ends[lane] = ph.Stop
		p.Bars = append(p.Bars, bar{
			X: labelWidth + (ph.Start-start)*pixelsPerSecond, Width: max((ph.Stop-ph.Start)*pixelsPerSecond, 0.5),
			Y: (firstLane+lane)*laneHeight + 1, Height: laneHeight - 2, Fill: ph.colour(),
			Tooltip: fmt.Sprintf("%s: %s, %s", ph.run.Key, ph.Action, formatSeconds(ph.Stop-ph.Start)),
		})
	}
	return len(ends)
}

// addTicks writes round times below the bars.
func (p *taskStreamPlot) addTicks(seconds, pixelsPerSecond float64) {
	interval := roundInterval(seconds / maxTicks)
	for i := 0; ; i++ {
		at := float64(i) * interval
		x := labelWidth + int(at*pixelsPerSecond)
		if i > 2*maxTicks || x > plotWidth-tickWidth {
			return
		}
		p.Ticks = append(p.Ticks, label{x, p.Height - 5, fmt.Sprintf("%.6g s", at)})
	}
}

// kindColours are those of ui/src/style.css, since the drawing may stand where that is missing.
var kindColours = [history.Colours]string{"#0d49d2", "#d38108", "#008e8d", "#a7d7ff", "#b28bd6", "#f4cb34", "#784586", "#69c48a"}

const failedColour = "#bb2a2a"

func (p *phase) colour() string {
	switch {
	case p.Action == "transfer":
		return "#4d5560"
	case p.Action == "disk", p.run.Colour < 0:
		return "#8d939c"
	case p.run.Failed:
		return failedColour
	}
	return kindColours[p.run.Colour]
}

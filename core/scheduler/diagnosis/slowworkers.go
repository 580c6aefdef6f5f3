package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// A worker is slow if it takes minSlowdown times as long as the others over at least
	// minRuns runs, losing at least minLostSeconds in total.
	minSlowdown    = 1.5
	minRuns        = 4
	minLostSeconds = 1.0
	// minDeviations is the required difference in standard deviations. Among hundreds of
	// workers, some differ by three purely by chance.
	minDeviations = 4.5
	// maxGapSeconds is the longest time between two runs that count as simultaneous.
	maxGapSeconds = 1.0
	// shortestSeconds is the duration below which differences between runs are noise.
	shortestSeconds = 1e-3
)

// Speed compares a worker with the others, based on simultaneous runs of the same task prefixes.
type Speed struct {
	Slowdown float64 // run time relative to the other workers
	Slow     bool
}

// sample is a run that can be compared with its neighbors in start order.
type sample struct {
	*history.Timing
	start, log    float64
	before, after int // nearest runs on other workers; -1 if there is none
}

// pairing sums one worker's runs of a prefix at index 0, and the runs they are compared with at index 1.
type pairing struct {
	runs, peers, longer  float64
	logs, bytes, threads [2]float64
	lastPeer             int
}

func (p *pairing) seconds(side int) float64 { return math.Exp(p.logs[side] / p.runs) }

// comparison aggregates one worker's task prefixes, each weighted by the time the other
// workers would have needed for the same runs.
type comparison struct {
	runs, peers, longer, expected, taken, variance, mostLost float64

	kind  string // task prefix on which it lost the most time
	worst *pairing
}

func (c *comparison) slowdown() float64 { return c.taken / c.expected }

func (c *comparison) significant() bool {
	return c.slowdown() >= minSlowdown && min(c.runs, c.peers) >= minRuns && c.longer > c.expected/2 && c.taken-c.expected >= minLostSeconds &&
		math.Log(c.slowdown()) > minDeviations*math.Sqrt(c.variance)/c.expected
}

// compareWorkers compares the runs that are pinned to workers, or the others. The result is keyed by address.
func compareWorkers(timings []history.Timing, pinned bool) map[string]*comparison {
	type process struct {
		kind   string
		worker *history.Worker
	}
	var kinds []string
	byKind, warm := map[string][]sample{}, map[process]float64{}
	for i := range timings {
		t := &timings[i]
		if t.Pinned != pinned {
			continue
		}
		// Until a worker has finished a task of a prefix, its runs may wait for imports or caches.
		if since, ok := warm[process{t.Kind, t.Worker}]; !ok {
			warm[process{t.Kind, t.Worker}] = t.End
		} else if t.End-t.Seconds/2 >= since {
			if byKind[t.Kind] == nil {
				kinds = append(kinds, t.Kind)
			}
			byKind[t.Kind] = append(byKind[t.Kind], sample{t, t.End - t.Seconds, math.Log(max(t.Seconds, shortestSeconds)), -1, -1})
		}
	}
	sums := map[string]*comparison{}
	for _, kind := range kinds {
		pairings, variance := pair(byKind[kind])
		for address, p := range pairings {
			c := cmp.Or(sums[address], &comparison{})
			sums[address] = c
			taken, expected := p.runs*p.seconds(0), p.runs*p.seconds(1)
			c.runs, c.peers, c.taken, c.expected = c.runs+p.runs, c.peers+p.peers, c.taken+taken, c.expected+expected
			c.longer += expected * p.longer / p.runs
			c.variance += expected * expected * variance * (1/p.runs + 1/p.peers)
			if taken-expected > c.mostLost {
				c.mostLost, c.kind, c.worst = taken-expected, kind, p
			}
		}
	}
	return sums
}

// pair compares each run of a prefix with the runs that started just before and after it on
// other workers, so that changes of the task size over time cancel out. It also returns the
// variance of the log durations, from successive runs on the same worker.
func pair(runs []sample) (pairings map[string]*pairing, variance float64) {
	slices.SortFunc(runs, func(a, b sample) int { return cmp.Compare(a.start, b.start) })
	for i, j := 1, len(runs)-2; j >= 0; i, j = i+1, j-1 {
		if runs[i].before = i - 1; runs[i-1].Worker == runs[i].Worker {
			runs[i].before = runs[i-1].before
		}
		if runs[j].after = j + 1; runs[j+1].Worker == runs[j].Worker {
			runs[j].after = runs[j+1].after
		}
	}
	pairings, previous := map[string]*pairing{}, map[*history.Worker]float64{}
	squares, differences := 0.5, 1.0 // a prior, since few runs underestimate the variance
	for i := range runs {
		r := &runs[i]
		if log, ok := previous[r.Worker]; ok {
			squares, differences = squares+(r.log-log)*(r.log-log)/2, differences+1
		}
		previous[r.Worker] = r.log
		peers := slices.DeleteFunc([]int{r.before, r.after}, func(j int) bool {
			return j < 0 || max(r.start, runs[j].start)-min(r.End, runs[j].End) > maxGapSeconds
		})
		for _, j := range peers {
			p, weight := pairings[r.Worker.Address], 1/float64(len(peers))
			if p == nil {
				p = &pairing{lastPeer: -1}
				pairings[r.Worker.Address] = p
			}
			p.runs += weight
			if j > p.lastPeer {
				p.peers, p.lastPeer = p.peers+1, j
			}
			if r.log > runs[j].log {
				p.longer += weight
			}
			for side, s := range [...]*sample{r, &runs[j]} {
				p.logs[side] += weight * s.log
				p.bytes[side] += weight * float64(s.Bytes)
				p.threads[side] += weight * float64(s.Worker.Threads)
			}
		}
	}
	return pairings, squares / differences
}

// outliers returns the connected workers whose runs take significantly longer, slowest first.
func (f *facts) outliers(sums map[string]*comparison) []state.WorkerInfo {
	var all []float64
	for _, c := range sums {
		all = append(all, c.slowdown())
	}
	slices.Sort(all)
	slow := slices.DeleteFunc(slices.Clone(f.workers), func(w state.WorkerInfo) bool {
		c := sums[w.Address] // the median keeps one fast worker from making all others slow
		return c == nil || !c.significant() || c.slowdown() < minSlowdown*all[(len(all)-1)/2]
	})
	slices.SortStableFunc(slow, func(a, b state.WorkerInfo) int {
		return cmp.Compare(sums[b.Address].slowdown(), sums[a.Address].slowdown())
	})
	return slow
}

// slowWorkers reports the workers whose runs take longer, and fills in speeds.
func (f *facts) slowWorkers(speeds map[string]Speed) []status.Reason {
	var slow, uneven []status.Reason
	for _, pinned := range []bool{false, true} {
		sums := compareWorkers(f.timings, pinned)
		for i := range f.workers {
			if c := sums[f.workers[i].Address]; c != nil && !pinned {
				speeds[f.workers[i].Name] = Speed{Slowdown: c.slowdown()}
			}
		}
		outliers := f.outliers(sums)
		for i := range outliers {
			w, c := &outliers[i], sums[outliers[i].Address]
			r := status.NewReason("slow-worker", f.problemWhileWorking(), "worker %v takes %v times as long as the others for the "+
				"same task prefixes (%v: typically %v instead of %v)", status.WorkerPart(w.Name, w.Address), fmt.Sprintf("%.1f", c.slowdown()),
				kindPart(c.kind), digits.Seconds(c.worst.seconds(0)), digits.Seconds(c.worst.seconds(1)))
			if why := f.whyUneven(w, c, pinned); why != "" {
				r.Code, r.Level = "uneven-tasks", status.Note
				uneven = append(uneven, r.And(", probably because %v", why))
				continue
			}
			why, advice := f.whySlow(w)
			slow, speeds[w.Name] = append(slow, r.And("%v", why).WithAdvice(advice)), Speed{c.slowdown(), true}
		}
	}
	if more := len(slow) - maxOfOneSort; more > 0 {
		slow = slow[:maxOfOneSort]
		slow[maxOfOneSort-1] = slow[maxOfOneSort-1].And("; also slow: %v", status.Part{Text: units.Count(more, "more worker"), Page: "info/main/workers.html"})
	}
	return append(slow, uneven[:min(len(uneven), maxOfOneSort)]...)
}

// whyUneven returns an explanation for a worker's longer runs that is no fault of the worker, if there is one.
func (f *facts) whyUneven(w *state.WorkerInfo, c *comparison, pinned bool) string {
	p := c.worst
	size, threads := p.bytes[0]/max(p.bytes[1], 1), p.threads[0]/p.threads[1]
	own, others, known := f.coresPerTask(w.Name)
	switch {
	case p.bytes[0] > 10_000*p.runs && size > max(minSlowdown, c.slowdown()/2):
		return fmt.Sprintf("its tasks are larger, producing results %.1f times the size", size)
	case pinned:
		return "the tasks that are pinned to it do more work"
	case c.slowdown() < minSlowdown*threads && known && others >= busyCores && own < others*minSlowdown/c.slowdown():
		return fmt.Sprintf("its %d threads compete for CPU cores or the GIL", w.NThreads)
	}
	return ""
}

// busyCores is the CPU time per second at which a task counts as computing rather than waiting.
const busyCores = 0.3

// whySlow returns the likely cause of a worker's slowness, as a sentence suffix, and
// advice for fixing it.
func (f *facts) whySlow(w *state.WorkerInfo) (why, advice string) {
	retire := "Run `gdask retire " + w.Name + "` to move its work to the other workers."
	own, others, known := f.coresPerTask(w.Name)
	switch {
	case w.MemoryLimit > 0 && float64(w.Memory.Process) > highMemory*float64(w.MemoryLimit):
		return fmt.Sprintf(", probably because it is low on memory, using %s of %s", digits.Bytes(w.Memory.Process), digits.Bytes(w.MemoryLimit)),
			"Give it more memory."
	case !known:
		return "", "Compare its profile with another worker's. " + retire
	case others >= busyCores && own < min(others, 1)/minSlowdown:
		return fmt.Sprintf(": its tasks get %s of a CPU core each, compared with %s on other workers", percent(own, 1), percent(others, 1)),
			"Check whether other processes are using its machine or its tasks are blocked. " + retire
	case own >= busyCores:
		return ": its tasks keep the CPU busy, so probably its CPU is slower or its tasks do more work", retire
	}
	return fmt.Sprintf(": its tasks use only %s of a CPU core each, so they are probably waiting", percent(own, 1)),
		"Check its machine's disk and network; its profile shows where tasks are blocked. " + retire
}

// coresPerTask returns the CPU time per second of run time, for the given worker and for
// all others.
func (f *facts) coresPerTask(worker string) (own, others float64, known bool) {
	var ownTime, otherTime, otherCPU float64
	for i := range f.cells {
		if c := &f.cells[i]; c.Worker == worker {
			ownTime += c.ComputeSeconds
		} else {
			otherTime += c.ComputeSeconds
		}
	}
	for name, seconds := range f.cpu {
		if name != worker {
			otherCPU += seconds
		}
	}
	return f.cpu[worker] / ownTime, otherCPU / otherTime, len(f.cpu) > 0 && ownTime > 0 && otherTime > 0
}

package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sort"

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
	minDeviations = 5

	// maxGapSeconds is the longest time between two runs that count as simultaneous.
	maxGapSeconds = 1.0

	// shortestSeconds is the duration below which differences between runs are noise.
	shortestSeconds = 1e-3

	// smallestBytes is the size below which inputs and results say nothing about a task's work.
	smallestBytes = 10_000

	// significantRatio is the ratio from which two sizes or slowdowns differ.
	significantRatio = 1.2

	// maxPValue is the highest probability of drawing long tasks at which a worker counts as slow.
	maxPValue = 1e-6

	// margin is the number of runs before and after the compared ones that show the mix of task sizes.
	margin = 10
)

// Speed compares a worker with the others, based on simultaneous runs of the same task prefixes.
type Speed struct {
	Slowdown float64 // run time relative to the other workers
	Slow     bool
}

// sample is a run that can be compared with its neighbors in start order.
type sample struct {
	*history.Timing
	start               float64
	log, inputs, result float64 // logarithms of seconds and bytes
	before, after       int     // nearest runs on other workers; -1 if there is none
}

// pairing sums one worker's runs of a prefix at index 0, and the runs they are compared with at index 1.
type pairing struct {
	runs, peers, longer   float64
	logs, inputs, results [2]float64 // logarithms of seconds and bytes
	threads               [2]float64
	lastPeer              int
	nearby                []sample // the runs of all workers, from index first to just after the last compared one
	first                 int
}

func (p *pairing) seconds(side int) float64 { return math.Exp(p.logs[side] / p.runs) }

func (p *pairing) ratio(logs [2]float64) float64 { return math.Exp((logs[0] - logs[1]) / p.runs) }

// pValue estimates the probability that the worker merely drew long tasks, from how often other
// workers ran one as long. Unlike the variance, it holds for any distribution of task sizes.
func (p *pairing) pValue(address string) float64 {
	var long, all float64
	for i := range p.nearby {
		if s := &p.nearby[i]; s.Worker.Address != address {
			all++
			if s.Seconds*significantRatio >= p.seconds(0) {
				long++
			}
		}
	}
	return math.Pow(long/all, p.runs)
}

// comparison aggregates one worker's task prefixes, each weighted by the time the other
// workers would have needed for the same runs.
type comparison struct {
	runs     float64 // compared runs of this worker
	slowRuns float64 // runs of the prefixes on which it is slow
	peers    float64 // runs of other workers that they were compared with
	longer   float64 // weighted fraction of its runs that took longer
	expected float64 // seconds that the other workers would have needed
	taken    float64 // seconds that it needed
	logs     float64 // weighted sum of the log slowdowns
	variance float64 // variance of logs
	maxLost  float64 // seconds lost on its worst prefix

	prefix string // task prefix on which it lost the most time
	worst  *pairing

	window    float64 // seconds of recent work compared; 0 for the whole period
	recovered bool    // its latest runs are not slow
}

func (c *comparison) slowdown() float64 { return c.taken / c.expected }

func (c *comparison) significant() bool {
	return c.slowdown() >= minSlowdown &&
		min(c.slowRuns, c.peers) >= minRuns &&
		c.longer > c.expected/2 &&
		c.taken-c.expected >= minLostSeconds &&
		c.logs > minDeviations*math.Sqrt(c.variance)
}

// compareWorkers compares the runs that are pinned to workers, or the others. The result is keyed by address.
func compareWorkers(timings []history.Timing, pinned bool) map[string]*comparison {
	type process struct {
		prefix string
		worker *history.Worker
	}

	type group struct{ prefix, client string } // programs may use one function for different work
	var groups []group
	samples := map[group][]sample{}
	warm := map[process]float64{}
	for i := range timings {
		t := &timings[i]
		if t.Pinned != pinned {
			continue
		}

		// Until a worker has finished a task of a prefix, its runs may wait for imports or caches.
		key := process{prefix: t.Prefix, worker: t.Worker}
		since, ok := warm[key]
		if !ok {
			warm[key] = t.End
		}
		isWarm := ok && t.End-t.Seconds/2 >= since
		if !isWarm {
			continue
		}

		g := group{prefix: t.Prefix, client: t.Client}
		if samples[g] == nil {
			groups = append(groups, g)
		}
		samples[g] = append(samples[g], sample{
			Timing: t,
			start:  t.End - t.Seconds,
			log:    math.Log(max(t.Seconds, shortestSeconds)),
			inputs: math.Log(float64(max(t.InputBytes, smallestBytes))),
			result: math.Log(float64(max(t.Bytes, smallestBytes))),
			before: -1,
			after:  -1,
		})
	}

	sums := map[string]*comparison{}
	for _, g := range groups {
		pairings, variance := pair(samples[g])
		for address, p := range pairings {
			c := sums[address]
			if c == nil {
				c = &comparison{}
				sums[address] = c
			}

			taken := p.runs * p.seconds(0)
			expected := p.runs * p.seconds(1)
			c.runs += p.runs
			c.peers += p.peers
			c.taken += taken
			c.expected += expected

			if taken >= minSlowdown*expected {
				c.slowRuns += p.runs
			}

			c.logs += expected * math.Log(taken/expected)
			c.longer += expected * p.longer / p.runs
			c.variance += expected * expected * variance * (1/p.runs + 1/p.peers)

			if taken-expected > c.maxLost {
				c.maxLost = taken - expected
				c.prefix = g.prefix
				c.worst = p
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

	// Link each run to its nearest neighbors on other workers.
	for i := 1; i < len(runs); i++ {
		runs[i].before = i - 1
		if runs[i-1].Worker == runs[i].Worker {
			runs[i].before = runs[i-1].before
		}
	}
	for j := len(runs) - 2; j >= 0; j-- {
		runs[j].after = j + 1
		if runs[j+1].Worker == runs[j].Worker {
			runs[j].after = runs[j+1].after
		}
	}

	pairings = map[string]*pairing{}

	previous := map[*history.Worker]float64{}
	squares, differences := 0.5, 1.0 // a prior, since few runs underestimate the variance
	for i := range runs {
		r := &runs[i]
		if log, ok := previous[r.Worker]; ok {
			squares += (r.log - log) * (r.log - log) / 2
			differences++
		}
		previous[r.Worker] = r.log

		peers := slices.DeleteFunc([]int{r.before, r.after}, func(j int) bool {
			return j < 0 || max(r.start, runs[j].start)-min(r.End, runs[j].End) > maxGapSeconds
		})

		for _, j := range peers {
			p := pairings[r.Worker.Address]
			if p == nil {
				p = &pairing{lastPeer: -1, first: max(min(i, j)-margin, 0)}
				pairings[r.Worker.Address] = p
			}

			weight := 1 / float64(len(peers))
			p.runs += weight
			p.nearby = runs[p.first:min(max(i, j)+margin, len(runs))]

			if j > p.lastPeer {
				p.peers++
				p.lastPeer = j
			}
			if r.log > runs[j].log {
				p.longer += weight
			}

			for side, s := range [...]*sample{r, &runs[j]} {
				p.logs[side] += weight * s.log
				p.inputs[side] += weight * s.inputs
				p.results[side] += weight * s.result
				p.threads[side] += weight * float64(s.Worker.Threads)
			}
		}
	}

	return pairings, squares / differences
}

// outliers keeps the comparisons of the workers whose runs take significantly longer.
func outliers(sums map[string]*comparison) map[string]*comparison {
	var all []float64
	for _, c := range sums {
		all = append(all, c.slowdown())
	}
	slices.Sort(all)

	slow := maps.Clone(sums)
	maps.DeleteFunc(slow, func(address string, c *comparison) bool {
		// Comparing with the median keeps one fast worker from making all others slow.
		median := all[(len(all)-1)/2]
		return !c.significant() || c.slowdown() < minSlowdown*median || c.worst.pValue(address) > maxPValue
	})
	return slow
}

// compareOverTime compares the workers over the whole period, and finds the outliers. It also
// examines the end of the period, since a worker that becomes slow finishes too few runs to
// outweigh its earlier ones.
func compareOverTime(timings []history.Timing, pinned bool) (whole, slow map[string]*comparison) {
	whole = compareWorkers(timings, pinned)
	slow = outliers(whole)

	for _, window := range []float64{90, 20} {
		first := sort.Search(len(timings), func(i int) bool {
			return timings[i].End >= timings[len(timings)-1].End-window
		})
		if first == 0 || len(whole) == 0 {
			continue
		}

		recent := compareWorkers(timings[first:], pinned)
		for address, c := range outliers(recent) {
			if old := slow[address]; old == nil || c.slowdown() > significantRatio*old.slowdown() {
				c.window = window
				slow[address] = c
			}
		}

		for address, old := range slow {
			if c := recent[address]; c != nil && c.runs >= 2*minRuns {
				old.recovered = c.slowdown() < significantRatio
			}
		}
	}

	return whole, slow
}

// slowWorkers reports the workers whose runs take longer, and fills in speeds.
func (f *facts) slowWorkers(speeds map[string]Speed) []status.Reason {
	f.sumTimes()

	var slow, uneven []status.Reason
	for _, pinned := range []bool{false, true} {
		whole, found := compareOverTime(f.timings, pinned)
		var workers []*state.WorkerSummary
		for i := range f.workers {
			w := &f.workers[i]
			if c := whole[w.Address]; c != nil && !pinned {
				speeds[w.Name] = Speed{Slowdown: c.slowdown()}
			}
			if found[w.Address] != nil {
				workers = append(workers, w)
			}
		}

		slices.SortStableFunc(workers, func(a, b *state.WorkerSummary) int {
			return cmp.Compare(found[b.Address].slowdown(), found[a.Address].slowdown())
		})

		for _, w := range workers {
			c := found[w.Address]
			r := c.describe(w)
			cause := f.explainImbalance(w, c, pinned)
			switch {
			case cause != "":
				r.Code = "uneven-tasks"
				r.Level = status.Note
				uneven = append(uneven, r.And("%v", cause))
			case c.recovered:
				slow = append(slow, r.And(", but its latest runs were as fast as theirs"))
			default:
				cause, advice := f.explainSlowdown(w, c)
				r.Level = f.activeProblemLevel()
				slow = append(slow, r.And("%v", cause).WithAdvice(advice))
				speeds[w.Name] = Speed{Slowdown: c.slowdown(), Slow: true}
			}
		}
	}

	Sort(slow)

	if more := len(slow) - maxPerCategory; more > 0 {
		slow = slow[:maxPerCategory]
		slow[maxPerCategory-1] = slow[maxPerCategory-1].And("; also slow: %v", status.Part{
			Text: units.Count(more, "more worker"),
			Page: "info/main/workers.html",
		})
	}

	return append(slow, uneven[:min(len(uneven), maxPerCategory)]...)
}

func (c *comparison) describe(w *state.WorkerSummary) status.Reason {
	verb, period := "takes", ""
	if c.recovered {
		verb = "took"
	}
	if c.window > 0 {
		period = " in the last " + digits.Seconds(c.window) + " of work"
	}

	return status.NewReason("slow-worker", status.Slow,
		"worker %v %v %v times as long as the others for the same task prefixes%v (%v: typically %v instead of %v)",
		status.WorkerPart(w.Name, w.Address), verb, fmt.Sprintf("%.1f", c.slowdown()), period,
		prefixPart(c.prefix), digits.Seconds(c.worst.seconds(0)), digits.Seconds(c.worst.seconds(1)))
}

// explainImbalance returns a sentence suffix if differences between tasks may explain a worker's longer runs.
func (f *facts) explainImbalance(w *state.WorkerSummary, c *comparison, pinned bool) string {
	p := c.worst

	// Run time can grow faster than size, as in sorting or matrix multiplication.
	explains := func(size float64) bool {
		return size >= significantRatio && p.ratio(p.logs) < minSlowdown*math.Pow(size, 1.5)
	}

	cores, otherCores, known := f.coresPerTask(w.Name)
	switch {
	case explains(p.ratio(p.inputs)):
		return fmt.Sprintf(", probably because its tasks are larger, with inputs %.1f times the size", p.ratio(p.inputs))
	case explains(p.ratio(p.results)):
		return fmt.Sprintf(", probably because its tasks are larger, producing results %.1f times the size",
			p.ratio(p.results))
	case pinned:
		return "; these tasks are pinned to workers, so either it is slow or its tasks do more work"
	case c.slowdown() < minSlowdown*p.threads[0]/p.threads[1] && known && otherCores >= busyCores &&
		cores < otherCores*minSlowdown/c.slowdown():
		return fmt.Sprintf(", probably because its %d threads compete for CPU cores or the GIL", w.NThreads)
	}

	return ""
}

// busyCores is the CPU time per second at which a task counts as computing rather than waiting.
const busyCores = 0.3

// explainSlowdown returns the likely cause of a worker's slowness, as a sentence suffix, and
// advice for fixing it.
func (f *facts) explainSlowdown(w *state.WorkerSummary, c *comparison) (cause, advice string) {
	retire := "Run `gdask retire " + w.Name + "` to move its work to the other workers."
	cores, otherCores, known := f.coresPerTask(w.Name)
	switch {
	case w.MemoryLimit > 0 && float64(w.Memory.Process) > highMemory*float64(w.MemoryLimit):
		return fmt.Sprintf(", probably because it is low on memory, using %s of %s",
				digits.Bytes(w.Memory.Process), digits.Bytes(w.MemoryLimit)),
			"Give it more memory."
	case !known || c.window > 0: // CPU time is known only for the whole period
		return "", "Compare its profile with another worker's. " + retire
	case otherCores >= busyCores && cores < min(otherCores, 1)/minSlowdown:
		return fmt.Sprintf(": its tasks get %s of a CPU core each, compared with %s on other workers",
				percent(cores, 1), percent(otherCores, 1)),
			"Check whether other processes are using its machine or its tasks are blocked. " + retire
	case cores >= busyCores:
		return fmt.Sprintf(": its tasks use %s of a CPU core each, "+
			"so probably its CPU is slower or its tasks do more work", percent(cores, 1)), retire
	}

	return fmt.Sprintf(": its tasks use only %s of a CPU core each, so they are probably waiting", percent(cores, 1)),
		"Check its machine's disk and network; its profile shows where tasks are blocked. " + retire
}

// coresPerTask returns the CPU time per second of run time, for the given worker and for
// all others.
func (f *facts) coresPerTask(worker string) (cores, otherCores float64, known bool) {
	own := f.timeByWorker[worker]
	otherTime := f.totalTime.Compute - own.Compute
	otherCPU := f.totalTime.CPU - own.CPU

	known = f.totalTime.CPU > 0 && own.Compute > 0 && otherTime > 0
	return own.CPU / own.Compute, otherCPU / otherTime, known
}

func (f *facts) sumTimes() {
	f.timeByWorker = map[string]history.WorkerTime{}
	f.totalTime = history.WorkerTime{}
	for _, t := range f.times {
		sum := f.timeByWorker[t.Worker]
		sum.Compute += t.Compute
		sum.CPU += t.CPU
		f.timeByWorker[t.Worker] = sum

		f.totalTime.Compute += t.Compute
		f.totalTime.CPU += t.CPU
	}
}

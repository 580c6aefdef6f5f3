package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// A worker is slow if it takes minSlowdown times as long as the others over at least
	// minRuns runs, losing at least minLostSeconds in total.
	minSlowdown    = 1.5
	minRuns        = 3
	minLostSeconds = 1.0
	// minDeviations is the required difference in standard deviations. Among hundreds of
	// workers, some differ by three purely by chance.
	minDeviations = 4.0
)

// Speed compares a worker with the others, based on the task prefixes they have in common.
type Speed struct {
	Slowdown float64 // run time relative to the other workers
	Slow     bool

	kind        string  // task prefix on which it lost the most time
	own, others float64 // typical run time for that prefix, in seconds
	bytes       float64 // relative result size for that prefix; 0 if results are small
}

// comparison aggregates one worker's task prefixes, each weighted by the time the other
// workers would have needed for the same runs.
type comparison struct {
	Speed
	runs, expected, taken, variance, mostLost float64
}

// speedsOf compares workers by geometric mean, which is robust to a few long tasks.
func speedsOf(cells []history.Cell) map[string]Speed {
	byKind := map[string][]*history.Cell{}
	for i := range cells {
		if c := &cells[i]; successes(c) > 0 {
			byKind[c.Kind] = append(byKind[c.Kind], c)
		}
	}
	sums := map[string]*comparison{}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		compareKind(byKind[kind], sums)
	}
	speeds := make(map[string]Speed, len(sums))
	for name, c := range sums {
		c.Slowdown = c.taken / c.expected
		c.Slow = c.Slowdown >= minSlowdown && c.runs >= minRuns && c.taken-c.expected >= minLostSeconds &&
			math.Log(c.Slowdown) > minDeviations*math.Sqrt(c.variance)/c.expected
		speeds[name] = c.Speed
	}
	return speeds
}

func successes(c *history.Cell) float64 { return float64(c.Count - c.Failed) }

func meanLog(c *history.Cell) float64 { return c.Logs / successes(c) }

// typicalSeconds returns the geometric mean of the durations.
func typicalSeconds(c *history.Cell) float64 { return math.Exp(meanLog(c)) / 1000 }

// compareKind compares each worker with the median of the others for one task prefix.
func compareKind(cells []*history.Cell, sums map[string]*comparison) {
	if len(cells) < 2 {
		return
	}
	slices.SortStableFunc(cells, func(a, b *history.Cell) int { return cmp.Compare(meanLog(a), meanLog(b)) })
	variance, allRuns := varianceWithinWorkers(cells)
	for i, c := range cells {
		middle := (len(cells) - 2) / 2
		if middle >= i {
			middle++
		}
		median, runs := cells[middle], successes(c)
		own, others := typicalSeconds(c), typicalSeconds(median)
		sum := cmp.Or(sums[c.Worker], &comparison{})
		sums[c.Worker] = sum
		sum.runs += runs
		sum.taken += runs * own
		expected := runs * others
		sum.expected += expected
		sum.variance += expected * expected * variance * (1/runs + 1/(allRuns-runs))
		if lost := runs * (own - others); lost > sum.mostLost {
			sum.mostLost, sum.kind, sum.own, sum.others, sum.bytes = lost, c.Kind, own, others, 0
			if size := float64(c.Bytes) / runs; size > 10_000 {
				sum.bytes = size / max(float64(median.Bytes)/successes(median), 1)
			}
		}
	}
}

// varianceWithinWorkers returns the pooled within-worker variance of the log durations. A
// prior keeps it from being underestimated when there are few runs.
func varianceWithinWorkers(cells []*history.Cell) (variance, runs float64) {
	const assumedSquares = 0.5
	squares := assumedSquares
	for _, c := range cells {
		squares += max(c.Squares-c.Logs*meanLog(c), 0)
		runs += successes(c)
	}
	return squares / (1 + runs - float64(len(cells))), runs
}

func (f *facts) slowWorkers(speeds map[string]Speed) (reasons []status.Reason) {
	slow := slices.DeleteFunc(slices.Clone(f.workers), func(w state.WorkerInfo) bool { return !speeds[w.Name].Slow })
	slices.SortStableFunc(slow, func(a, b state.WorkerInfo) int { return cmp.Compare(speeds[b.Name].Slowdown, speeds[a.Name].Slowdown) })
	for i := range slow[:min(len(slow), maxOfOneSort)] {
		w, s := &slow[i], speeds[slow[i].Name]
		why, advice := f.whySlow(w, s)
		r := status.NewReason("slow-worker", f.problemWhileWorking(), "worker %v takes %v times as long as the others for the "+
			"same tasks (%v: %v instead of %v)%v",
			status.WorkerPart(w.Name, w.Address), fmt.Sprintf("%.1f", s.Slowdown), kindPart(s.kind),
			units.FormatSeconds(s.own), units.FormatSeconds(s.others), why).WithAdvice(advice)
		if more := len(slow) - maxOfOneSort; i == maxOfOneSort-1 && more > 0 {
			r = r.And("; the same applies to %v", status.Part{Text: units.Count(more, "more worker"), Page: "info/main/workers.html"})
		}
		reasons = append(reasons, r)
	}
	return reasons
}

// busyCores is the CPU time per second at which a task counts as computing rather than waiting.
const busyCores = 0.3

// whySlow returns the likely cause of a worker's slowness, as a sentence suffix, and
// advice for fixing it.
func (f *facts) whySlow(w *state.WorkerInfo, s Speed) (why, advice string) {
	retire := "Run `gdask retire " + w.Name + "` to move its work to the other workers."
	own, others, known := f.coresPerTask(w.Name)
	switch {
	case s.bytes > minSlowdown && s.bytes > s.Slowdown/2:
		return fmt.Sprintf(": its tasks are larger, producing results %.1f times the size", s.bytes), "Partition the data more evenly."
	case w.Status == "paused" || w.MemoryLimit > 0 && float64(w.Memory.Process) > highMemory*float64(w.MemoryLimit):
		return fmt.Sprintf(": it is low on memory, using %s of %s", units.FormatBytes(w.Memory.Process), units.FormatBytes(w.MemoryLimit)), "Give it more memory."
	case !known:
		return "", "Compare its profile with another worker's. " + retire
	case others >= busyCores && own < others/minSlowdown:
		return fmt.Sprintf(": its tasks get %s of a CPU core each, compared with %s on other workers", percent(own, 1), percent(others, 1)),
			"Check whether other processes are using its machine or its tasks are blocked. " + retire
	case own >= busyCores:
		return fmt.Sprintf(": its tasks use %s of a CPU core each, so either its CPU is slower or its tasks do more work", percent(own, 1)), retire
	}
	return fmt.Sprintf(": its tasks use only %s of a CPU core each, so they are mostly waiting", percent(own, 1)),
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

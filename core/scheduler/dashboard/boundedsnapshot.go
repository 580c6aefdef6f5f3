package dashboard

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

const (
	// maxSnapshotBytes is the size of a bounded snapshot's lists and charts. It leaves room
	// within 100 kB for the counts of what was omitted.
	maxSnapshotBytes = 98_000

	// A bounded snapshot has up to maxSampledWorkers workers. Its task stream has up to
	// maxSampledThreads lanes, and up to maxSampledMarks marks.
	maxSampledWorkers = 24
	maxSampledThreads = 48
	maxSampledMarks   = 6
)

// workerTotals describes all workers of a cluster that is too large to list them.
type workerTotals struct {
	Workers   int `json:"workers"`
	Slow      int `json:"slow"`
	Unhealthy int `json:"unhealthy"`

	// SentEnvironments reports whether any worker has a sent environment, or is switching to one.
	SentEnvironments bool `json:"sent_environments"`

	// Memory in bytes. Limit is 0 if any worker has none.
	Process int64 `json:"process"`
	Managed int64 `json:"managed"`
	Spilled int64 `json:"spilled"`
	Limit   int64 `json:"limit"`

	// Spread holds the minimum, 10th, 50th, 90th and 99th percentile and maximum of some workerMeasures.
	Spread map[string][]float64 `json:"spread"`

	// Omitted counts the items that did not fit in the snapshot, by the name of their list.
	Omitted map[string]int `json:"omitted"`
}

func newWorkerTotals(workers []status.Worker) *workerTotals {
	t := &workerTotals{Workers: len(workers), Spread: map[string][]float64{}, Omitted: map[string]int{}}
	for i := range workers {
		w := &workers[i]
		if w.Slow {
			t.Slow++
		}
		t.Unhealthy += int(unhealthy(w))
		t.SentEnvironments = t.SentEnvironments || sentEnvironment(w) > 0 || w.SwitchingTo != ""
		t.Process += w.Memory
		t.Managed += min(w.Managed, w.Memory)
		t.Spilled += w.Spilled
		t.Limit += w.MemoryLimit
	}

	if slices.ContainsFunc(workers, func(w status.Worker) bool { return w.MemoryLimit == 0 }) {
		t.Limit = 0
	}

	values := make([]float64, len(workers))
	for _, name := range []string{"cpu_percent", "memory_bytes", "processing", "in_memory"} {
		measure := workerMeasures[name]
		for i := range workers {
			values[i] = measure(&workers[i])
		}

		slices.Sort(values)
		for _, percentile := range []int{0, 10, 50, 90, 99, 100} {
			t.Spread[name] = append(t.Spread[name], values[(len(values)-1)*percentile/100])
		}
	}
	return t
}

// budget is a number of bytes of JSON.
type budget int

func encodedSize(v any) budget {
	text, _ := json.Marshal(v) // an error recurs when the whole response is encoded
	return budget(len(text) + len(","))
}

// fit returns the first items that fit in 1/parts of what is left of b, and deducts them.
func fit[T any](b *budget, parts budget, items []T) []T {
	reserved := *b - *b/parts
	for i := range items {
		size := encodedSize(&items[i])
		if *b-size < reserved {
			return items[:i]
		}
		*b -= size
	}
	return items
}

// bound adds the task stream, and limits the snapshot to maxSnapshotBytes. Only the fullest
// workers remain, and each list keeps its first items. What a list does not use goes to the later ones.
func (s *snapshot) bound() {
	c := s.Cluster
	s.Totals = newWorkerTotals(s.workers)

	c.Exits.Latest = []status.Exit{} // no live page shows them
	if c.Journal != nil {
		c.Journal.AbsentWorkers = []string{} // a reason names them
	}
	for i := range c.Pools {
		decisions := c.Pools[i].Decisions
		c.Pools[i].Decisions = decisions[max(len(decisions)-1, 0):]
	}

	all := *c
	c.Reasons = nil
	c.Batches = nil
	c.Pools = nil
	c.Programs = nil
	c.Events = nil
	c.Prefixes = nil
	c.Workers = nil

	left := maxSnapshotBytes - encodedSize(s)
	c.Reasons = fit(&left, 5, all.Reasons)
	c.Batches = fit(&left, 8, all.Batches)
	c.Pools = fit(&left, 8, all.Pools)
	c.Programs = fit(&left, 10, all.Programs)
	c.Events = fit(&left, 8, all.Events)
	c.Prefixes = fit(&left, 3, all.Prefixes)
	c.Workers = fit(&left, 3, firstWorkers(orderWorkers(s.workers, fullness), maxSampledWorkers))
	s.Stream = s.runs.sample(s.workers, "", &left)

	s.Totals.Omitted["findings"] = len(all.Reasons) - len(c.Reasons)
	s.Totals.Omitted["batches"] = len(all.Batches) - len(c.Batches)
	s.Totals.Omitted["pools"] = len(all.Pools) - len(c.Pools)
	s.Totals.Omitted["programs"] = len(all.Programs) - len(c.Programs)
	s.Totals.Omitted["task prefixes"] = len(all.Prefixes) - len(c.Prefixes)
}

// sample returns the task stream of a few workers. It considers only the runs whose worker or
// task prefix contains filter.
func (s *streamRuns) sample(workers []status.Worker, filter string, left *budget) taskStream {
	matches := func(worker, prefix string) bool {
		return strings.Contains(worker, filter) || strings.Contains(prefix, filter)
	}

	active := map[string]bool{}
	for i := range s.finished {
		if r := &s.finished[i]; matches(r.Worker, r.Prefix) {
			active[r.Worker] = true
		}
	}
	for i := range s.running {
		if r := &s.running[i]; matches(r.Worker, r.Prefix) {
			active[r.Worker] = true
		}
	}

	marks := slices.DeleteFunc(streamMarks(s.events, s.now), func(m streamMark) bool {
		return m.Worker != "" && !strings.Contains(m.Worker, filter)
	})
	marks = fit(left, 8, marks[:min(len(marks), maxSampledMarks)])

	chosen := chooseLanes(workers, active, marks)
	isOmitted := func(worker, prefix string) bool { return !chosen[worker] || !matches(worker, prefix) }

	part := *s
	part.events = nil
	part.finished = slices.DeleteFunc(slices.Clone(s.finished), func(r history.StreamRun) bool { return isOmitted(r.Worker, r.Prefix) })
	part.running = slices.DeleteFunc(slices.Clone(s.running), func(r state.RunningTask) bool { return isOmitted(r.Worker, r.Prefix) })

	stream := part.describe()
	stream.Marks = marks
	stream.Running = fit(left, 2, stream.Running)

	slices.Reverse(stream.Runs) // keep the latest
	stream.Runs = fit(left, 1, stream.Runs)
	slices.Reverse(stream.Runs)
	return stream
}

// chooseLanes returns the names of the workers in a sample: those with a mark, and then the
// active ones that most need attention.
func chooseLanes(workers []status.Worker, active map[string]bool, marks []streamMark) map[string]bool {
	chosen := map[string]bool{}
	for _, m := range marks {
		chosen[m.Worker] = true
	}

	threads := 0
	for _, w := range orderWorkers(workers, urgency) {
		if threads >= maxSampledThreads {
			break
		}
		if active[w.Name] {
			chosen[w.Name] = true
			threads += cmp.Or(w.Threads, 1)
		}
	}
	return chosen
}

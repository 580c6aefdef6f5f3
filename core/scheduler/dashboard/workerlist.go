package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/gdask/gdask/sdk/status"
)

// maxListedWorkers is the largest cluster whose workers a page lists all at once.
const maxListedWorkers = 200

// workerList is a part of the workers that match a filter.
type workerList struct {
	Matching int             `json:"matching"`
	Workers  []status.Worker `json:"workers"`
}

// A workerMeasure ranks workers. The highest comes first.
type workerMeasure func(*status.Worker) float64

// workerMeasures holds the values of the sort parameter.
var workerMeasures = map[string]workerMeasure{
	"attention":         urgency,
	"fullness":          fullness,
	"name":              func(*status.Worker) float64 { return 0 },
	"status":            unhealthy,
	"environment":       sentEnvironment,
	"class":             classRank,
	"slowdown":          func(w *status.Worker) float64 { return w.Slowdown },
	"threads":           func(w *status.Worker) float64 { return float64(w.Threads) },
	"cpu_percent":       func(w *status.Worker) float64 { return w.CPU },
	"memory_bytes":      func(w *status.Worker) float64 { return float64(w.Memory) },
	"managed_bytes":     func(w *status.Worker) float64 { return float64(min(w.Managed, w.Memory)) },
	"unmanaged_bytes":   func(w *status.Worker) float64 { return float64(w.Unmanaged) },
	"spilled_bytes":     func(w *status.Worker) float64 { return float64(w.Spilled) },
	"processing":        func(w *status.Worker) float64 { return float64(w.Processing) },
	"in_memory":         func(w *status.Worker) float64 { return float64(w.InMemory) },
	"occupancy_seconds": func(w *status.Worker) float64 { return w.Occupancy },
	"restarts":          func(w *status.Worker) float64 { return float64(w.Restarts) },
}

// unhealthy returns 1 for a worker that is not running or not responding, and otherwise 0.
func unhealthy(w *status.Worker) float64 {
	if w.Status != "running" || w.Unresponsive {
		return 1
	}
	return 0
}

// sentEnvironment keeps the workers of each sent environment together, before all others.
func sentEnvironment(w *status.Worker) float64 {
	rank, _ := strconv.ParseUint(fmt.Sprintf("%.12s", w.Environment), 16, 64) // 0 unless it is an ID
	return float64(rank)
}

// classRank keeps the workers of each class and version together.
func classRank(w *status.Worker) float64 {
	return float64(crc32.ChecksumIEEE([]byte(w.DescribeClasses())))
}

// fullness ranks workers by the share of their memory limit that they use, or else by their memory.
func fullness(w *status.Worker) float64 {
	return float64(w.Memory) / float64(cmp.Or(w.MemoryLimit, math.MaxInt64))
}

// urgency has few levels, so that random variation does not reorder a list on every update.
func urgency(w *status.Worker) float64 {
	const highMemory = 0.7 // workers spill from here on by default
	switch {
	case w.Slow:
		return 5
	case unhealthy(w) > 0:
		return 4
	case w.DiskProblem != "" || w.RuntimeProblem != "" || w.OverdueFunctions != "":
		return 3
	case fullness(w) >= highMemory:
		return 2
	case w.Restarts > 0:
		return 1
	}
	return 0
}

// orderWorkers ranks workers by a measure. Equal ones keep their order.
func orderWorkers(workers []status.Worker, by workerMeasure) []*status.Worker {
	ordered := make([]*status.Worker, len(workers))
	for i := range workers {
		ordered[i] = &workers[i]
	}
	slices.SortStableFunc(ordered, func(a, b *status.Worker) int { return cmp.Compare(by(b), by(a)) })
	return ordered
}

func firstWorkers(workers []*status.Worker, limit int) []status.Worker {
	first := make([]status.Worker, min(len(workers), limit))
	for i := range first {
		first[i] = *workers[i]
	}
	return first
}

func containsFold(text, part string) bool {
	return strings.Contains(strings.ToLower(text), strings.ToLower(part))
}

// workersJSON serves a part of the workers in the pages' current snapshot, so that requests cost the loop nothing.
func (d *Dashboard) workersJSON(ctx context.Context, r *http.Request) (any, error) {
	query := r.URL.Query()
	by := workerMeasures[cmp.Or(query.Get("sort"), "attention")]
	if by == nil {
		names := strings.Join(slices.Sorted(maps.Keys(workerMeasures)), ", ")
		return nil, &badRequestError{fmt.Sprintf("invalid sort parameter %q: use one of %s", query.Get("sort"), names)}
	}

	bounds := map[string]int{"offset": 0, "limit": maxListedWorkers}
	for name, usual := range bounds {
		n, err := strconv.Atoi(cmp.Or(query.Get(name), strconv.Itoa(usual)))
		if err != nil || n < 0 {
			return nil, &badRequestError{fmt.Sprintf("invalid %s parameter %q: must be a non-negative integer", name, query.Get(name))}
		}
		bounds[name] = n
	}

	s, err := d.bounded.latest(ctx)
	if err != nil {
		return nil, err
	}

	filter := query.Get("filter")
	workers := slices.DeleteFunc(orderWorkers(s.workers, by), func(w *status.Worker) bool {
		state := strings.ReplaceAll(w.Status, "_", " ")
		if w.Unresponsive {
			state += ", unresponsive"
		}
		texts := []string{w.Name, w.Address, state, w.DescribeEnvironment(), w.DescribeClasses()}
		return !slices.ContainsFunc(texts, func(text string) bool { return containsFold(text, filter) })
	})
	if query.Get("reverse") == "true" {
		slices.Reverse(workers)
	}

	rest := workers[min(bounds["offset"], len(workers)):]
	return workerList{Matching: len(workers), Workers: firstWorkers(rest, bounds["limit"])}, nil
}

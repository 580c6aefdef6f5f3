package tracing

import (
	"slices"
	"sync"

	"github.com/gdask/gdask/core/scheduler/state"
)

// queue holds the sampled graphs and runs until they are sent. Graphs have a limit of
// their own, so that a flood of runs does not cost traces their root spans.
type queue struct {
	limit, batch int           // in spans
	wake         chan struct{} // signaled on the first span, on a full batch and on a drop

	mu       sync.Mutex
	graphs   []state.GraphSpan
	runs     []state.RunSpan
	runSpans int // number of spans in runs
	dropped  int
}

func (q *queue) add(graphs []state.GraphSpan, runs []state.RunSpan, sampled func(graph uint64, parent string) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	before := len(q.graphs) + q.runSpans
	for i := range graphs {
		switch {
		case !sampled(graphs[i].Number, graphs[i].Parent):
		case len(q.graphs) == q.limit:
			q.dropped++
		default:
			q.graphs = append(q.graphs, graphs[i])
		}
	}

	for i := range runs {
		switch n := spanCount(&runs[i]); {
		case !sampled(runs[i].Graph, runs[i].Parent):
		case n > q.limit-q.runSpans:
			q.dropped += n
		default:
			q.runs = append(q.runs, runs[i])
			q.runSpans += n
		}
	}

	if after := len(q.graphs) + q.runSpans; (before == 0 && after > 0) || after >= q.batch || q.dropped > 0 {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
}

// len returns the number of queued spans.
func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.graphs) + q.runSpans
}

// take removes one batch. It exceeds the batch size only if a single run does.
func (q *queue) take() (graphs []state.GraphSpan, runs []state.RunSpan) {
	q.mu.Lock()
	defer q.mu.Unlock()

	graphs = shift(&q.graphs, min(len(q.graphs), q.batch))
	spans := len(graphs)
	n := 0
	for ; n < len(q.runs) && (spans == 0 || spans+spanCount(&q.runs[n]) <= q.batch); n++ {
		spans += spanCount(&q.runs[n])
	}

	q.runSpans -= spans - len(graphs)
	runs = shift(&q.runs, n)
	return graphs, runs
}

// discard empties the queue and returns the number of spans that it held.
func (q *queue) discard() int {
	q.mu.Lock()
	defer q.mu.Unlock()

	n := len(q.graphs) + q.runSpans
	q.graphs = nil
	q.runs = nil
	q.runSpans = 0
	return n
}

// takeDropped returns the number of spans dropped since the last call.
func (q *queue) takeDropped() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = q.dropped
	q.dropped = 0
	return n
}

// shift removes and returns the first n elements of s, in time proportional to n.
func shift[T any](s *[]T, n int) []T {
	first := slices.Clone((*s)[:n])
	clear((*s)[:n])
	*s = (*s)[n:]
	return first
}

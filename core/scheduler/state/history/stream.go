package history

import (
	"math"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

const (
	// StreamLength is how many runs are remembered one by one.
	StreamLength = 5000
	// maxKey is the length of the keys that are remembered with them. Runs with longer ones have only their kind.
	maxKey = 256
)

// StreamRun is a run in the task stream. Times are Unix seconds.
type StreamRun struct {
	Key                     wire.Key // "" if it is very long
	Kind, Worker, Address   string
	Compute, Transfer, Disk [2]float64 // start and stop; zeros if there was no such phase
	Failed                  bool
}

type streamRun struct {
	key     []byte // a copy, since the key would keep the message of its whole graph in memory
	kind    string
	worker  *Worker
	phases  phases
	arrived float64
	failed  bool
}

func (s *streamRun) set(w *Worker, r *Run, now float64) {
	if s.key = s.key[:0]; len(r.Key) <= maxKey {
		s.key = append(s.key, r.Key...)
	}
	s.kind, s.worker, s.phases, s.arrived, s.failed = r.Kind, w, phases{}, now, r.Failed
	s.phases.read(r.Phases)
}

// maxDelay is how many seconds a report may seem to have taken until the worker's clock counts as wrong. Otherwise the stream has
// the worker's own times: reports arrive in batches, so that their runs would seem to end at once.
const maxDelay = 5

func (s *streamRun) describe() StreamRun {
	p := s.phases
	if math.Abs(s.arrived-max(p.compute.stop, p.transfer.stop, p.disk.stop)) > maxDelay {
		p.toSchedulerClock(s.arrived)
	}
	r := StreamRun{Key: wire.Key(s.key), Kind: s.kind, Worker: s.worker.Name, Address: s.worker.Address, Failed: s.failed}
	r.Compute = [2]float64{p.compute.start, p.compute.stop}
	if s.phases.compute.stop == 0 {
		r.Compute = [2]float64{s.arrived, s.arrived}
	}
	if p.transfer.seconds > 0 {
		r.Transfer = [2]float64{p.transfer.start, p.transfer.stop}
	}
	if p.disk.seconds > 0 {
		r.Disk = [2]float64{p.disk.start, p.disk.start + p.disk.seconds}
	}
	return r
}

// NewStreamRun describes a run that was reported at a time.
func NewStreamRun(at time.Time, w *Worker, r *Run) StreamRun {
	var s streamRun
	s.set(w, r, seconds(at))
	return s.describe()
}

// Stream returns up to limit of the latest runs after the first n, oldest first, and the number of all runs so far.
func (h *History) Stream(n uint64, limit int) (runs []StreamRun, total uint64) {
	total = h.stream.Total()
	kept := h.stream.Since(max(n, total-min(total, uint64(max(limit, 0)))))
	runs = make([]StreamRun, len(kept))
	for i := range kept {
		runs[i] = kept[i].describe()
	}
	return runs, total
}

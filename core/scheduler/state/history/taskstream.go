package history

import (
	"bytes"
	"math"
	"time"

	"github.com/gdask/gdask/sdk/helper/ring"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// StreamLength is the number of individual runs retained.
	StreamLength = 5000

	// maxKey is the maximum length of a retained key. Runs with longer keys are
	// identified only by their prefix.
	maxKey = 256
)

// runStore holds individual runs. Every attempt gets a summary, which is written without allocating. Dask's task
// stream needs whole reports, which cost more and are kept only on request. They have their own ring because that
// stream neither counts retried attempts nor lets them evict other runs.
type runStore struct {
	summaries ring.Ring[streamRun]
	finished  *ring.Ring[FinishedRun] // nil until KeepFinishedRuns is called
}

// add stores a run and returns its summary.
func (s *runStore) add(now time.Time, w *Worker, r *Run) *streamRun {
	if s.finished != nil && (r.Result != nil || r.FinalError != nil) {
		s.finished.Next().set(now, w, r)
	}

	summary := s.summaries.Next()
	summary.set(w, r, seconds(now))
	return summary
}

// StreamRun is a run in the task stream. Times are in Unix seconds.
type StreamRun struct {
	Key                     wire.Key // empty if the key is too long
	Prefix, Worker, Address string
	Compute, Transfer, Disk [2]float64 // start and stop times; zero if the phase did not occur
	Failed                  bool
}

type streamRun struct {
	key            []byte // copied, since the key would keep its whole graph message alive
	prefix, client string
	worker         *Worker
	phases         phases
	arrived        float64
	bytes, inputs  int64
	failed, pinned bool
}

func (s *streamRun) set(w *Worker, r *Run, now float64) {
	s.key = s.key[:0]
	if len(r.Key) <= maxKey {
		s.key = append(s.key, r.Key...)
	}

	s.prefix = r.Prefix
	s.worker = w
	s.phases = phases{}
	s.arrived = now
	s.failed = r.Failed
	s.client = r.Client
	s.bytes = r.Bytes
	s.inputs = r.InputBytes
	s.pinned = r.Pinned
	s.phases.read(r.Phases)
}

// maxDelay is the apparent report delay, in seconds, above which the worker's clock is
// assumed to be skewed. Below it, the stream uses the worker's own timestamps, because
// reports arrive in batches and their runs would otherwise appear to finish
// simultaneously.
const maxDelay = 5

func (s *streamRun) describe() StreamRun {
	p := s.phases
	if math.Abs(s.arrived-max(p.compute.stop, p.transfer.stop, p.disk.stop)) > maxDelay {
		p.toSchedulerClock(s.arrived)
	}

	r := StreamRun{Key: wire.Key(s.key), Prefix: s.prefix, Worker: s.worker.Name, Address: s.worker.Address, Failed: s.failed}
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

// NewStreamRun returns the StreamRun for a run reported at the given time.
func NewStreamRun(at time.Time, w *Worker, r *Run) StreamRun {
	var s streamRun
	s.set(w, r, seconds(at))
	return s.describe()
}

// Timing describes a successful run, on the scheduler's clock.
type Timing struct {
	Prefix, Client    string
	Worker            *Worker
	End, Seconds      float64
	Bytes, InputBytes int64
	Pinned            bool
}

// Timings returns the retained successful runs that finished since the given time, oldest first.
func (h *History) Timings(since time.Time) []Timing {
	kept := h.runs.summaries.Since(0)
	from := seconds(since)
	timings := make([]Timing, 0, len(kept))
	for i := range kept {
		if s := &kept[i]; !s.failed && s.arrived >= from {
			timings = append(timings, Timing{s.prefix, s.client, s.worker, s.arrived, s.phases.compute.seconds, s.bytes, s.inputs, s.pinned})
		}
	}
	return timings
}

// Stream returns up to limit of the most recent runs after the first n, oldest first,
// along with the total number of runs so far.
func (h *History) Stream(n uint64, limit int) (runs []StreamRun, total uint64) {
	total = h.runs.summaries.Total()
	kept := h.runs.summaries.Since(max(n, total-min(total, uint64(max(limit, 0)))))
	runs = make([]StreamRun, len(kept))
	for i := range kept {
		runs[i] = kept[i].describe()
	}
	return runs, total
}

// FinishedRun is a task run that either produced a result or failed with no retries left.
type FinishedRun struct {
	Key        wire.Key
	Worker     string
	Erred      bool
	Nbytes     int64
	Typename   string
	Type       wire.Opaque // pickled class of the result; nil for Go workers
	Metadata   wire.Opaque // task metadata set by worker plugins
	Thread     wire.Opaque // worker's thread identifier; nil if unknown
	StartStops []wire.StartStop
	Stimulus   string
	At         time.Time // when the scheduler received the report
}

// set takes the key from the report, since r.Key would keep its whole graph message alive.
func (f *FinishedRun) set(now time.Time, w *Worker, r *Run) {
	*f = FinishedRun{Worker: w.Address, Erred: r.Failed, StartStops: r.Phases, At: now}
	if r.FinalError != nil {
		f.Key = r.FinalError.Key
		f.Thread = detachOpaque(r.FinalError.Thread)
		f.Stimulus = r.FinalError.StimulusID
		return
	}

	f.Key = r.Result.Key
	f.Thread = detachOpaque(r.Result.Thread)
	f.Stimulus = r.Result.StimulusID
	f.Nbytes = r.Result.Nbytes
	f.Typename = r.Result.Typename
	f.Type = detachOpaque(r.Result.Type)
	f.Metadata = detachOpaque(r.Result.Metadata)
}

// detachOpaque copies a small value, so that it does not keep its message's buffer alive.
func detachOpaque(o wire.Opaque) wire.Opaque { return wire.Opaque{Raw: bytes.Clone(o.Raw), Ref: o.Ref} }

// KeepFinishedRuns starts keeping up to limit of the most recent finished runs. Subsequent calls have no effect.
func (h *History) KeepFinishedRuns(limit int) {
	if h.runs.finished == nil {
		h.runs.finished = new(ring.New[FinishedRun](max(limit, 1)))
	}
}

// CountFinishedRuns returns the number of finished runs since KeepFinishedRuns, including evicted ones.
func (h *History) CountFinishedRuns() uint64 {
	if h.runs.finished == nil {
		return 0
	}
	return h.runs.finished.Total()
}

// FinishedRuns returns the retained finished runs after the first n, oldest first.
func (h *History) FinishedRuns(n uint64) []FinishedRun {
	if h.runs.finished == nil {
		return nil
	}
	return h.runs.finished.Since(n)
}

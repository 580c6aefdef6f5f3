package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
)

// snapshot holds all data shown by the live pages and the report. ui/src/types.ts is
// generated from it.
type snapshot struct {
	Started float64         `json:"started"` // scheduler start time, used to detect restarts
	Cluster *status.Cluster `json:"cluster"`
	Memory  memoryChart     `json:"memory"`
	Chart   threadChart     `json:"chart"`
	Stream  taskStream      `json:"stream"`

	// Totals is set only in a bounded snapshot of a large cluster, whose lists are incomplete. See bound.
	Totals *workerTotals `json:"totals,omitempty"`

	took    time.Duration   // time spent on the loop
	workers []status.Worker // all of them, by name
	runs    *streamRuns
}

// taskStream holds the most recent task runs.
type taskStream struct {
	Total   uint64       `json:"total"`   // total runs so far; Runs holds the latest
	Runs    []streamRun  `json:"runs"`    // oldest first
	Running []streamRun  `json:"running"` // runs still in progress
	Marks   []streamMark `json:"marks"`
}

type streamRun struct {
	Key      string      `json:"key"`
	Kind     string      `json:"kind"`
	Colour   int         `json:"colour"`
	Worker   string      `json:"worker"`
	Address  string      `json:"address"`
	Compute  [2]float64  `json:"compute"` // start and stop in Unix seconds
	Transfer *[2]float64 `json:"transfer,omitempty"`
	Disk     *[2]float64 `json:"disk,omitempty"`
	Failed   bool        `json:"failed,omitempty"`
}

const (
	// maxSnapshotPrefixes limits the task prefixes in a snapshot, and maxNewRuns the runs
	// added since the previous one.
	maxSnapshotPrefixes = 200
	maxNewRuns          = 1000
)

// newSnapshot returns the cluster state, skipping the first n runs. If bounded is
// true, the size of the result does not depend on the number of workers.
func (d *Dashboard) newSnapshot(ctx context.Context, n uint64, bounded bool) (*snapshot, error) {
	s := &snapshot{Started: unixSeconds(d.options.Started), runs: new(streamRuns)}

	var steps []history.Step
	var memory []history.MemoryStep
	var draft *statusDraft
	large := false
	now := time.Now()
	err := d.loop.Read(ctx, func() {
		now = time.Now()
		steps = latestSteps(d.loop.Machine(), now)
		memory = latestMemory(d.loop.Machine(), steps, now)
		draft = d.readStatus(now, steps, maxSnapshotPrefixes)

		large = bounded && len(draft.cluster.Workers) > maxListedWorkers
		if large {
			s.runs.read(d.loop.Machine(), 0, history.StreamLength, now)
		} else {
			s.runs.read(d.loop.Machine(), n, maxNewRuns, now)
		}
		s.took = time.Since(now)
	})
	if err != nil {
		return nil, err
	}

	s.Cluster = d.finishStatus(ctx, draft)
	d.nameEnvironments(ctx, s.Cluster.Workers)
	s.workers = s.Cluster.Workers
	s.Memory = newMemoryChart(memory)
	s.Chart = newThreadChart(steps, s.Cluster.Prefixes, now)

	if bounded {
		s.Cluster.Reasons = status.Condense(s.Cluster.Reasons)
	}
	if large {
		s.bound()
	} else {
		s.Stream = s.runs.describe()
	}
	return s, nil
}

// streamRuns is the raw data for a taskStream. It is copied on the loop; the slower
// conversion happens off the loop.
type streamRuns struct {
	total    uint64
	finished []history.StreamRun
	running  []state.RunningTask
	colors   map[string]int
	events   []status.Event
	now      time.Time
}

func (s *streamRuns) read(m *state.Machine, after uint64, limit int, now time.Time) {
	s.finished, s.total = m.History().Stream(after, limit)
	s.events = m.History().Events(time.Time{})
	s.running = m.Running(now)
	s.now = now
	s.readColors(m)
}

func (s *streamRuns) readColors(m *state.Machine) {
	s.colors = map[string]int{}
	add := func(prefix string) {
		if _, known := s.colors[prefix]; !known {
			s.colors[prefix] = m.History().Color(prefix)
		}
	}

	for i := range s.finished {
		add(s.finished[i].Prefix)
	}
	for i := range s.running {
		add(s.running[i].Prefix)
	}
}

// longestRunning returns the runs in progress that started first.
func (s *streamRuns) longestRunning() (runs []history.StreamRun) {
	running := slices.Clone(s.running)
	slices.SortStableFunc(running, func(a, b state.RunningTask) int { return cmp.Compare(b.Seconds, a.Seconds) })

	end := unixSeconds(s.now)
	for _, r := range running[:min(len(running), maxNewRuns)] {
		runs = append(runs, history.StreamRun{
			Key:     r.Key,
			Prefix:  r.Prefix,
			Worker:  r.Worker,
			Address: r.Address,
			Compute: [2]float64{end - r.Seconds, end},
		})
	}
	return runs
}

func (s *streamRuns) describe() taskStream {
	describe := func(runs []history.StreamRun) []streamRun {
		all := make([]streamRun, len(runs))
		for i := range runs {
			r := &runs[i]
			all[i] = streamRun{
				Kind:     r.Prefix,
				Colour:   s.colors[r.Prefix],
				Worker:   r.Worker,
				Address:  r.Address,
				Failed:   r.Failed,
				Compute:  toMicroseconds(r.Compute),
				Transfer: optionalPhase(r.Transfer),
				Disk:     optionalPhase(r.Disk),
			}

			if r.Key != "" {
				all[i].Key = r.Key.Short()
			}
		}

		return all
	}

	return taskStream{
		Total:   s.total,
		Runs:    describe(s.finished),
		Running: describe(s.longestRunning()),
		Marks:   streamMarks(s.events, s.now),
	}
}

func optionalPhase(p [2]float64) *[2]float64 {
	if p[1] == 0 {
		return nil
	}
	return new(toMicroseconds(p))
}

func toMicroseconds(p [2]float64) [2]float64 {
	return [2]float64{math.Round(p[0]*1e6) / 1e6, math.Round(p[1]*1e6) / 1e6}
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMicro()) / 1e6 }

// latestRuns returns up to limit runs, skipping the first n.
func (d *Dashboard) latestRuns(ctx context.Context, n uint64, limit int) (taskStream, error) {
	var runs streamRuns
	err := d.loop.Read(ctx, func() { runs.read(d.loop.Machine(), n, limit, time.Now()) })
	return runs.describe(), err
}

// taskStreamJSON serves the runs that a page missed: all retained runs, or only those
// following the "after" query parameter. With "sample", it serves the runs of some of the
// workers that match its value, by name or task prefix.
func (d *Dashboard) taskStreamJSON(ctx context.Context, r *http.Request) (any, error) {
	if r.URL.Query().Has("sample") {
		s, err := d.bounded.latest(ctx)
		if err != nil {
			return nil, err
		}
		return s.runs.sample(s.workers, r.URL.Query().Get("sample"), new(budget(maxSnapshotBytes))), nil
	}

	after, _ := strconv.ParseUint(r.URL.Query().Get("after"), 10, 64) // 0 if missing
	return d.latestRuns(ctx, after, history.StreamLength)
}

// snapshotJSON is the polling fallback for pages whose WebSocket is blocked by a proxy.
func (d *Dashboard) snapshotJSON(ctx context.Context, r *http.Request) (any, error) {
	s, err := d.liveFor(r).latest(ctx)
	if err != nil {
		return nil, err
	}
	return json.RawMessage(s.text), nil
}

// liveFor returns the snapshots that a request asks for.
func (d *Dashboard) liveFor(r *http.Request) *live {
	if r.URL.Query().Get("bounded") == "true" {
		return d.bounded
	}
	return d.live
}

func (d *Dashboard) serveLive(w http.ResponseWriter, r *http.Request) { d.liveFor(r).serve(w, r) }

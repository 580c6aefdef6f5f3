package dashboard

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// crowdedSnapshot returns a snapshot of n busy workers with long names, in which every list is long.
// Worker i uses i MB of memory, and every tenth is paused.
func crowdedSnapshot(n int) *snapshot {
	long := strings.Repeat("x", 60)
	c := &status.Cluster{
		Prefixes: slices.Repeat([]status.Prefix{{Name: long}}, maxSnapshotPrefixes),
		Reasons:  slices.Repeat([]status.Reason{{Text: long}}, 500),
		Programs: slices.Repeat([]status.Program{{Name: long}}, 500),
		Exits:    status.Exits{Latest: slices.Repeat([]status.Exit{{Cause: long}}, 100)},
		Journal:  &status.Journal{AbsentWorkers: slices.Repeat([]string{long}, n)},
	}

	runs := &streamRuns{now: time.Now()}
	for i := range n {
		w := status.Worker{Name: fmt.Sprint(long, i), Address: fmt.Sprint("tls://", long, i), Status: "running", Threads: 2}
		w.Memory = int64(i) * 1e6
		if i%10 == 9 {
			w.Status = "paused"
		}
		c.Workers = append(c.Workers, w)

		task := state.RunningTask{Key: wire.StrKey(long), Prefix: long, Worker: w.Name, Address: w.Address, Seconds: 1}
		runs.running = append(runs.running, task, task)
		runs.events = append(runs.events, status.Event{Type: status.ProgramDied, Worker: w.Name, Text: "died"})
	}

	runs.events = runs.events[:20]
	c.Events = runs.events
	for i := range history.StreamLength {
		w := &c.Workers[i%n]
		runs.finished = append(runs.finished, history.StreamRun{Key: wire.StrKey(long), Prefix: long, Worker: w.Name, Address: w.Address})
	}

	sizes := slices.Repeat([]int64{1e15}, maxPoints)
	series := prefixSeries{Name: long, Threads: slices.Repeat([]float64{12345.67}, maxPoints)}
	return &snapshot{
		Cluster: c,
		Memory:  memoryChart{Process: sizes, Managed: sizes, Spilled: sizes, Limit: sizes},
		Chart:   threadChart{Kinds: slices.Repeat([]prefixSeries{series}, maxSeries+6)},
		workers: c.Workers,
		runs:    runs,
	}
}

func TestBoundedSnapshot_SizeIsIndependentOfWorkers(t *testing.T) {
	for _, n := range []int{300, 10_000} {
		s := crowdedSnapshot(n)
		s.bound()

		text, err := json.Marshal(s)
		if err != nil || len(text) > 100_000 {
			t.Errorf("%d workers: %d bytes, %v", n, len(text), err)
		}
		if s.Totals.Workers != n || s.Totals.Unhealthy != n/10 || s.Totals.Process != int64(n*(n-1)/2)*1e6 {
			t.Errorf("%d workers: totals %+v", n, s.Totals)
		}
		if shown := len(s.Cluster.Prefixes); shown == 0 || shown+s.Totals.Omitted["task prefixes"] != maxSnapshotPrefixes {
			t.Errorf("%d workers: %d prefixes, omitted %v", n, shown, s.Totals.Omitted)
		}
		if fullest := s.Cluster.Workers[0]; fullest.Memory != int64(n-1)*1e6 || len(s.Stream.Runs) == 0 || len(s.Stream.Running) == 0 {
			t.Errorf("%d workers: %d runs, %d running, fullest %+v", n, len(s.Stream.Runs), len(s.Stream.Running), fullest)
		}
	}
}

func TestBoundedSnapshot_SampleFindsAnyWorker(t *testing.T) {
	s := crowdedSnapshot(1000)
	stream := s.runs.sample(s.workers, "x750", new(budget(maxSnapshotBytes)))
	if len(stream.Runs) != 5 || len(stream.Running) != 2 || stream.Runs[0].Worker != s.workers[750].Name {
		t.Errorf("%+v", stream)
	}
}

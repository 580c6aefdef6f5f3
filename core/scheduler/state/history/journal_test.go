package history

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

func shown(t *testing.T, h *History) string {
	t.Helper()

	var all time.Time
	b, err := json.Marshal([]any{h.Start(), h.PrefixRuns(all).ByPrefix(), h.PrefixRuns(start).ByPrefix(), h.Minutes(all), h.Events(all), h.Errors(all)})
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestJournal_BoundedRoundTrip(t *testing.T) {
	var saved record.State
	h := New(100)
	random := rand.New(rand.NewPCG(1, 2))
	now := 0.0
	h.Restore(&saved, start)

	for round := range 4 {
		workers := []*Worker{{Name: "a"}, {Name: "b"}}
		for i := range 1500 {
			now += float64(random.IntN(24))
			prefix := []string{"common", fmt.Sprint("rare", round, "x", i)}[min(random.IntN(3), 1)]
			ran(h, workers[random.IntN(2)], prefix, now, 1)
			h.AddFailure(prefix, &failure.Task{Key: wire.StrKey(prefix), At: at(now + float64(i)/1e4), ExceptionText: "failed"}, status.Attempt{Number: 1}, true)
			e := h.AddEvent(status.Event{Time: at(now), Type: status.WorkerLost})

			if random.IntN(50) == 0 {
				saved.Apply(h.TakeRecords()...)
			}
			h.Correct(e, status.WorkerDied, "out of memory")
		}

		saved.Apply(h.TakeRecords()...)
		kept := []int{len(h.Events(time.Time{})), len(h.errors.groups), len(h.prefixes.byName), len(h.minutes.totals), len(h.minutes.closed) + 1}

		stored := []int{
			len(record.HistoryEvents.All(&saved)), len(record.ErrorGroups.All(&saved)), len(record.PrefixTotals.All(&saved)),
			len(record.WorkerTotals.All(&saved)), len(record.Minutes.All(&saved)),
		}
		if fmt.Sprint(kept) != fmt.Sprint(stored) || len(h.PrefixRuns(start).ByPrefix()) > MaxPrefixes {
			t.Fatalf("round %d: the history has %v entries and %d prefixes, and the journal %v",
				round, kept, len(h.PrefixRuns(start).ByPrefix()), stored)
		}

		h.Cut()
		want := shown(t, h)
		if len(h.TakeRecords()) > 0 {
			t.Fatalf("round %d: an idle history produces records", round)
		}

		h = New(100)
		h.Restore(&saved, at(now))
		if shown(t, h) != want {
			t.Fatalf("round %d: the restored history differs", round)
		}
		now++
	}
}

func TestTimeline_OmitsTimeBeforeRestart(t *testing.T) {
	h := New(100)
	h.Resume(start)
	ran(h, &Worker{Name: "a"}, "long", 2, 600)
	if _, seconds := ComputeByPrefix(h.Steps(time.Time{})); seconds["long"] != 2 || h.Totals()["long"].ComputeSeconds != 600 {
		t.Errorf("timeline: %v, totals: %v", seconds, h.Totals())
	}
}

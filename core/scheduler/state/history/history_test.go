package history

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// start falls on a minute boundary.
var start = time.Unix(1_700_000_040, 0)

func at(seconds float64) time.Time { return start.Add(time.Duration(seconds * 1e9)) }

// ran adds a run that finishes at the given second, on a worker with a skewed clock.
func ran(h *History, w *Worker, prefix string, end, took float64) {
	h.AddRun(at(end), w, &Run{
		Key:    wire.StrKey(fmt.Sprint(prefix, "-", end)),
		Prefix: prefix,
		Bytes:  10,
		Phases: []wire.StartStop{{Action: "compute", Start: 1000, Stop: 1000 + took}},
	})
}

func TestRuns_SummedByPrefixWorkerAndMinute(t *testing.T) {
	h := New(100)
	a := &Worker{Name: "a"}
	b := &Worker{Name: "b"}
	ran(h, a, "load", 10, 1)
	ran(h, b, "load", 50, 3)
	h.Cut()
	ran(h, a, "load", 55, 2)
	ran(h, a, "train", 130, 20)

	prefixes := h.PrefixRuns(time.Time{}).ByPrefix()
	want := "[{train {1 0 20 20 0 0 10} [{a {1 0 20 20 0 0 10}}]} {load {3 0 6 3 0 0 30} [{a {2 0 3 2 0 0 20}} {b {1 0 3 3 0 0 10}}]}]"
	if got := fmt.Sprint(prefixes); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	minutes := h.Minutes(time.Time{})
	if len(minutes) != 2 || !minutes[0].Start.Equal(start) || minutes[0].Kinds[0].Runs.Count != 3 ||
		!minutes[1].Start.Equal(at(120)) {
		t.Errorf("%v", minutes)
	}
	if got := h.PrefixRuns(at(52)).ByPrefix(); len(got) != 2 || got[1].Runs.Count != 1 || len(got[1].Workers) != 1 {
		t.Errorf("since the cut: %v", got)
	}
}

func TestRuns_SpreadOverSeconds(t *testing.T) {
	h := New(100)
	h.AddGraph(start, 1)
	for i := range 41 {
		h.Sample(at(float64(i)/4), Load{Threads: 2, Free: 1, Running: 1})
	}
	ran(h, &Worker{}, "fit", 10, 7.5)

	var got []string
	for _, s := range h.Steps(start)[:10] {
		compute, _, _, idle := s.Time()
		got = append(got, fmt.Sprint(compute, "+", idle))
	}
	if text := strings.Join(got, " "); text != "0+2 0+2 0.5+1.5 1+1 1+1 1+1 1+1 1+1 1+1 1+1" {
		t.Error(text)
	}
}

func TestRuns_IgnoreInvalidTimes(t *testing.T) {
	h := New(100)
	for _, took := range []float64{math.NaN(), math.Inf(1), -5, 1} {
		ran(h, &Worker{}, "x", 10, took)
	}

	ran(h, &Worker{}, "x", -3600, 1) // the scheduler's clock is set back
	if r := h.Totals()["x"]; r.Count != 5 || r.ComputeSeconds != 2 {
		t.Errorf("%+v", r)
	}

	runs, _ := h.Stream(0, 10)
	if got := runs[3].Compute; got != [2]float64{seconds(at(9)), seconds(at(10))} || runs[0].Compute[0] != seconds(at(10)) {
		t.Errorf("the stream has the times %v and %v", got, runs[0].Compute)
	}
}

func TestHistory_BoundedWithExactTotals(t *testing.T) {
	h := New(100)
	const runs = 120_000 // over three days, with a constant turnover of workers and prefixes
	for i := range runs {
		ran(h, &Worker{Name: fmt.Sprint("w", i/2)}, fmt.Sprint("kind", i%7+i/50*7*(i%2)), 2*float64(i), 1)
	}

	for i := range 3 * maxOpenCells { // plus many workers within one minute
		ran(h, &Worker{Name: fmt.Sprint("w", i)}, "kind0", 2*runs, 0)
	}

	var sum status.Runs
	for _, r := range h.Totals() {
		sum.Add(&r)
	}

	compute := 0.0
	cells := 0

	for _, s := range h.Steps(time.Time{}) {
		c, _, _, _ := s.Time()
		compute += c
	}

	for _, m := range h.minutes.closed {
		cells += len(m.cells)
	}
	if sum.Count != runs+3*maxOpenCells || math.Abs(compute-runs) > 1 {
		t.Errorf("%d runs in the totals, and %g s in the timeline", sum.Count, compute)
	}

	for name, size := range map[string][2]int{
		"kinds":   {len(h.prefixes.byName), MaxPrefixes + 1},
		"minutes": {len(h.minutes.closed), maxMinutes},
		"cells":   {cells, maxCells},
		"totals":  {len(h.minutes.totals), maxCells},
		"open":    {len(h.minutes.open.cells), maxOpenCells},
		"steps":   {len(h.timeline.steps), maxSteps + 1},
	} {
		if size[0] > size[1] {
			t.Errorf("%d %s, more than %d", size[0], name, size[1])
		}
	}
}

func TestHistory_IdleTimeUsesNoMemory(t *testing.T) {
	h := New(100)
	ran(h, &Worker{}, "x", 0.5, 0.25)
	for i := range 4 * 10_000 {
		h.Sample(at(1+float64(i)/4), Load{Threads: 1, Free: 1})
	}
	if len(h.timeline.steps) > 5 || !h.LastWork().Equal(at(1)) || len(h.Steps(time.Time{})) != 1 {
		t.Errorf("%d steps; the last work was at %v", len(h.timeline.steps), h.LastWork())
	}
}

func TestStream_KeepsLatestRuns(t *testing.T) {
	h := New(100)
	for i := range StreamLength + 10 {
		ran(h, &Worker{}, "x", float64(i), 0)
	}

	for _, test := range []struct{ after, limit, want int }{{0, 1 << 20, StreamLength}, {0, 3, 3}, {StreamLength + 8, 100, 2}, {1 << 20, 100, 0}} {
		runs, total := h.Stream(uint64(test.after), test.limit)
		if len(runs) != test.want || total != StreamLength+10 ||
			(len(runs) > 0 && runs[len(runs)-1].Key != wire.StrKey("x-5009")) {
			t.Errorf("%+v: %d runs of %d", test, len(runs), total)
		}
	}
}

func TestColors_DistinctForLargePrefixes(t *testing.T) {
	h := New(100)
	if h.Color("large") != -1 {
		t.Error("a kind has a colour before it has run")
	}
	ran(h, &Worker{}, "large", 1, 1)

	used := map[int]bool{h.Color("large"): true}
	for i := range 100 {
		name := fmt.Sprint("small", i)
		ran(h, &Worker{}, name, 2, 0.001)
		if c := h.Color(name); c == h.Color("large") || (i < Colors-1 && used[c]) {
			t.Fatalf("%s has the colour %d of another kind", name, c)
		}
		used[h.Color(name)] = true
	}
}

func TestEvents_BoundedPerType(t *testing.T) {
	h := New(100)
	h.AddEvent(status.Event{Time: start, Type: status.Restarted, By: "ada"})
	h.AddEvent(status.Event{Time: start, Type: status.WorkerDied})

	for range 10_000 {
		h.AddEvent(status.Event{Time: at(1), Type: status.WorkerJoined})
		h.AddEvent(status.Event{Time: at(1), Type: status.Cancelled, By: "ada"})
	}

	events := h.Events(time.Time{})
	if len(events) != 2+2*MaxEvents || events[0].Type != status.Restarted || events[1].Type != status.WorkerDied ||
		len(h.Events(at(1))) != 2*MaxEvents {
		t.Errorf("%d events, the first are %v", len(events), events[:2])
	}
}

func fail(h *History, prefix, text string, second int) {
	h.AddFailure(prefix, &failure.Task{
		Key:           wire.StrKey(fmt.Sprint(prefix, "-", second)),
		At:            at(float64(second)),
		ExceptionText: text,
	},
		status.Attempt{Retried: second%2 == 0}, true)
}

func TestErrors_Grouped(t *testing.T) {
	h := New(100)
	fail(h, "load", "ValueError('no header')", 0)
	fail(h, "load", "ValueError('no rows')", 0)
	fail(h, "parse", "ValueError('no rows')", 0)

	for i := 1; i <= 300; i++ {
		fail(h, "load", fmt.Sprintf("open /data/%d.csv: not found, in ('load-%x0', %d)\nmore", i, 0xabcdef*i, i), i)
	}

	groups := h.Errors(time.Time{})
	g := groups[0]
	if len(groups) != 4 || g.Count != 300 || g.Retried != 150 || !g.First.Equal(at(1)) || !g.Last.Equal(at(300)) ||
		len(g.Latest) != maxAttempts ||
		g.Latest[0].Key != "load-300" || strings.Contains(g.Latest[0].Message, "more") || !strings.Contains(g.Error, "more") {
		t.Errorf("%d groups, the first is %+v", len(groups), g)
	}
	if n := len(h.Errors(at(1))); n != 1 {
		t.Errorf("%d groups have later failures", n)
	}
}

func TestErrors_Bounded(t *testing.T) {
	h := New(100)
	fail(h, "rare", "once", 0)
	for i := range 1000 {
		fail(h, "load", strings.Repeat("x", i), i)
	}
	if n := len(h.Errors(time.Time{})); n != 1+maxCauses+1 {
		t.Errorf("%d groups", n)
	}

	for i := range 1000 {
		fail(h, fmt.Sprint("kind", i), "no", i)
	}

	none := New(0)
	fail(none, "load", "no", 0)
	if n := len(h.Errors(time.Time{})); n != maxGroups || len(none.Errors(time.Time{})) != 0 {
		t.Errorf("%d groups", n)
	}
}

func TestColors_SharedEvenly(t *testing.T) {
	h := New(100)
	users := map[int]int{}
	for i := range 2 * Colors {
		name := fmt.Sprint("k", i)
		took := 0.001
		if i < Colors-1 {
			took = 1
		}

		ran(h, &Worker{}, name, 2, took)
		users[h.Color(name)]++
		if users[h.Color(name)] > 2 {
			t.Fatalf("prefixes by color: %v", users)
		}
	}
}

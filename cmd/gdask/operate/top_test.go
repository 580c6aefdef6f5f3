package operate

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/gdask/gdask/sdk/status"
)

func largeCluster() *status.Cluster {
	s := &status.Cluster{Address: "tcp://10.0.0.1:8786", Reasons: []status.Reason{
		status.NewReason("slow-worker", status.Problem,
			"worker %v takes 5.0 times as long as the others for the same tasks, and this sentence needs two lines", "node-77"),
		status.NewReason("failures", status.Slow, "tasks have failed with: \x1b[2Jevil"),
		status.NewReason("most-time", status.Note, "train tasks take the most time"),
	}}
	for i := range 200 {
		s.Workers = append(s.Workers, status.Worker{Name: fmt.Sprint("node-", i), Status: "running", Slowdown: 1})
		s.Events = append(s.Events, status.Event{Text: strings.Repeat("long ", 40)})
	}

	s.Workers[77] = status.Worker{
		Name:        "node-77",
		Status:      "running",
		Slowdown:    5,
		Slow:        true,
		Memory:      300 << 20,
		MemoryLimit: 1 << 30,
		Spilled:     2 << 30,
	}

	s.Prefixes = []status.Prefix{
		{Name: "earlier", RecentShare: 0.9, Finished: 80},
		{Name: "train", RecentShare: 0.1, Finished: 50, Tasks: status.Tasks{"processing": 2}, Progress: status.Progress{Tasks: 7, Done: 3, Running: 2}},
	}

	s.Work = status.Work{Tasks: 7, Done: 3, ElapsedSeconds: 60, SecondsLeft: 90}
	s.Programs = []status.Program{{Name: "fit.py by ops", Threads: 2, Queued: 2}, {Name: "etl"}}
	return s
}

func TestTop_SmallScreen(t *testing.T) {
	text := topText(largeCluster(), 79, 24)
	words := strings.Join(strings.Fields(text), " ")
	for _, want := range []string{
		"200 workers", "[#### ] 3 of 7 done in 1m0s, about 1m30s left", "needs two lines", "note: train tasks take the most time",
		"LONGEST train 3 of 7 2 0 10%", "MANAGED node-77 running 300 MiB of 1.00 GiB 2.00 GiB 0% 0 5.0x", "2 2 fit.py by ops", "TIME EVENT",
	} {
		if !strings.Contains(words, want) {
			t.Errorf("no %q in:\n%s", want, text)
		}
	}
}

func TestTop_CountsRowsAtAnySize(t *testing.T) {
	s := largeCluster()
	s.Workers[77].Name = "node-" + strings.Repeat("x", 90) + "-77"

	for _, width := range []int{59, 79, 200} {
		for height := 9; height < 60; height++ {
			text := topText(s, width, height)
			for line := range strings.Lines(text) {
				if utf8.RuneCountInString(line) > width+1 || strings.Contains(line, "\x1b") ||
					(strings.HasPrefix(line, "node-") && strings.HasSuffix(line, "…\n")) {
					t.Fatalf("width %d: line %q", width, line)
				}
			}

			hidden := fmt.Sprintf("… %d of 200 workers hidden\n", 200-strings.Count(text, "\nnode-"))
			lines := strings.Count(text, "\n")
			if lines > height || lines < height-1 || !strings.Contains(text, hidden) ||
				!strings.Contains(text, "200 events hidden") {
				t.Fatalf("want %d lines with %q:\n%s", height, hidden, text)
			}
		}
	}

	if text := topText(s, 0, 0); strings.Contains(text, "hidden") || !strings.Contains(text, s.Workers[77].Name) {
		t.Errorf("a snapshot is incomplete:\n%s", text)
	}
}

func TestView_SchedulerReasons(t *testing.T) {
	s := largeCluster()
	v := newClusterView(s, nil, nil)
	if len(v.Problems) != 1 || v.Problems[0] != s.Reasons[0].Text {
		t.Errorf("problems %q", v.Problems)
	}

	for _, text := range []string{v.text(0), (&explanation{Reasons: s.Reasons}).text(0)} {
		if strings.Count(text, s.Reasons[0].Text) != 1 || !strings.Contains(text, s.Reasons[2].Text) ||
			strings.Contains(text, "\x1b") {
			t.Error(text)
		}
	}
}

func TestTop_QuitKeys(t *testing.T) {
	for _, keys := range []string{"xq", "\x03"} {
		r := strings.NewReader(keys + strings.Repeat(" ", 200))
		quit := false
		awaitQuit(r, func() { quit = true })
		if !quit || r.Len() == 0 {
			t.Errorf("%q does not end it", keys)
		}
	}
}

func TestFailures_AreApartFromBottlenecks(t *testing.T) {
	s := largeCluster()
	for name, c := range map[string]struct{ text, want string }{
		"top":     {topText(s, 0, 0), "note: train tasks take the most time\n\nfailed: tasks have failed"},
		"status":  {newClusterView(s, nil, nil).text(0), "evil\n\nBottlenecks:\n  train tasks take the most time\n"},
		"explain": {(&explanation{Reasons: s.Reasons}).text(0), "evil.\n\nBottlenecks:\n  worker node-77"},
	} {
		if !strings.Contains(c.text, c.want) || strings.Count(c.text, "evil") != 1 {
			t.Errorf("%s lacks %q:\n%s", name, c.want, c.text)
		}
	}
}

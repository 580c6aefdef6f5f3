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
	s.Workers[77].Slowdown = 5
	s.Prefixes = []status.Prefix{{Name: "load", Share: 0.1}, {Name: "train", Share: 0.9, Finished: 3, Tasks: status.Tasks{"queued": 4}, SecondsLeft: new(90.0)}}
	return s
}

func TestTopFitsTheScreenWithTheWorstFirst(t *testing.T) {
	text := topText(largeCluster(), 79, 24)
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	for _, line := range lines {
		if utf8.RuneCountInString(line) > 79 || strings.Contains(line, "\x1b") {
			t.Errorf("line %q", line)
		}
	}
	words := strings.Join(strings.Fields(text), " ")
	for _, want := range []string{"200 workers", "needs two lines", "LEFT train 90% 3 of 7", "1m30s load", "SPILLED node-77 running 5.0x", "TIME EVENT"} {
		if !strings.Contains(words, want) || len(lines) != 24 {
			t.Fatalf("no %q in %d lines:\n%s", want, len(lines), text)
		}
	}
}

func TestStatusAndExplainHaveTheSentencesOfTheScheduler(t *testing.T) {
	s := largeCluster()
	v := newClusterView(s, nil)
	if len(v.Problems) != 1 || v.Problems[0] != s.Reasons[0].Text {
		t.Errorf("problems %q", v.Problems)
	}
	for _, text := range []string{v.text(0), (&explanation{Reasons: s.Reasons}).text(0)} {
		if strings.Count(text, s.Reasons[0].Text) != 1 || !strings.Contains(text, s.Reasons[2].Text) || strings.Contains(text, "\x1b") {
			t.Error(text)
		}
	}
}

func TestTopEndsWithQOrControlC(t *testing.T) {
	for _, keys := range []string{"xq", "\x03"} {
		r, quit := strings.NewReader(keys+strings.Repeat(" ", 200)), false
		if awaitQuit(r, func() { quit = true }); !quit || r.Len() == 0 {
			t.Errorf("%q does not end it", keys)
		}
	}
}

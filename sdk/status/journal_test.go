package status

import (
	"strings"
	"testing"
)

func TestJournalProblems(t *testing.T) {
	s := Cluster{Journal: &Journal{Bytes: 1}}
	if p := s.Problems(); len(p) > 0 {
		t.Errorf("a healthy journal has the problems %v", p)
	}

	s.Journal.Problem = "the disk is full"
	s.Journal.AbsentWorkers = []string{"a", "b"}

	p := s.Problems()
	if len(p) != 2 || p[0].Text != "the disk is full" || !strings.Contains(p[1].Text, "2 workers to reconnect (a, b)") {
		t.Errorf("problems = %v", p)
	}
}

package state

import (
	"strings"
	"testing"
	"time"
)

func TestEnvironments_EventsExplainStartAndSwitch(t *testing.T) {
	s := newScript(t)
	s.do(unbound("v"))
	s.senders("a", "b")

	s.submitAs("a", "x", "x")
	s.do(StartedRuntime{Worker: "v", Runtime: "python", Versions: pythonVersions("3.11")})
	s.finish("v", "x")
	s.submitAs("b", "y", "y")
	s.wait(time.Minute)

	var texts []string
	for _, e := range s.m.History().Events(time.Time{}) {
		texts = append(texts, e.Text)
	}
	s.contains(strings.Join(texts, "\n"),
		"is starting Python with environment a", "started Python", "is switching from environment a to environment b")
}

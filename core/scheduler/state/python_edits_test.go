package state

import (
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/wire"
)

// editing returns a script in which the client a has two workers, and the result x on v.
func editing(t *testing.T) *script {
	s := newScript(t)
	s.do(boundTo("a", unbound("v")))
	s.do(boundTo("a", unbound("w")))
	s.senders("a")
	s.submitAs("a", "x", "x")
	return s
}

func movedTo(environment string) AddClient {
	return AddClient{ID: "a", Python: wire.PythonProgram{Version: "3.11", Environment: environment}}
}

func TestEdit_WorkersFollowOnceEarlierTasksFinish(t *testing.T) {
	s := editing(t)
	s.do(movedTo("b"))
	s.bindings("a>", "a>")

	s.finish("v", "x")
	s.do(Tick{})
	s.bindings("a>b", "a>b")
	if got := s.m.TaskNames([]string{"a"}); !slices.Equal(got, []string{"x"}) {
		t.Errorf("the earlier environment has the tasks %q", got)
	}
}

func TestEdit_WorkersStayWithOtherClient(t *testing.T) {
	s := editing(t)
	s.finish("v", "x")
	s.do(AddClient{ID: "other", Python: wire.PythonProgram{Version: "3.11", Environment: "a"}})
	s.do(movedTo("b"))
	s.bindings("a>", "a>")
}

// A graph can arrive after the request that moves its client, and is sent again after a restart.
func TestEdit_GraphKeepsItsEnvironment(t *testing.T) {
	s := editing(t)
	s.do(movedTo("b"))

	g := graph("y", "y")
	g.Client = "a"
	g.Binding = "a"
	s.do(g)
	if got := s.run("w", "y").Program; got != "python:3.11:a" {
		t.Errorf("the task has the program %q", got)
	}
}

func TestEdit_RequestWaitsForAllFollowers(t *testing.T) {
	s := editing(t)
	s.finish("v", "x")
	s.do(boundTo("b", unbound("ready")))
	s.do(movedTo("b"))

	s.do(RequestEnvironment{ID: 1, Program: movedTo("b").Python})
	if workers, _, final := s.m.EnvironmentRequest(1); len(workers) > 0 || final {
		t.Errorf("the request got %q, final: %v", workers, final)
	}
}

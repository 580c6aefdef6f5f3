package state

import (
	"testing"
	"time"
)

// ofBoth returns a gdask worker that runs both Go and Python tasks.
func ofBoth(name string) AddWorker {
	return AddWorker{Address: name, Name: name, NThreads: 4, Status: "running", Runtimes: []string{"go", "python"}}
}

func TestAWorkerOfGoAndPythonGetsTheTasksOfBothInItsOwnForm(t *testing.T) {
	s := newScript(t)
	s.do(ofBoth("b"))
	s.submit("y z", "x", "y<-x", goDef("z<-x"))
	s.finish("b", "x", 7)
	for key, runtime := range map[string]string{"y": "", "z": "go"} { // Python tasks do not specify a runtime
		c := s.run("b", key)
		if c.Runtime != runtime || len(c.InputSizes) != 1 || c.InputSizes[0] != 7 || len(c.Nbytes)+len(c.WhoHas[0].Addresses) > 0 {
			t.Errorf("the worker got %s as %+v", key, c)
		}
	}
}

func TestDasksOwnWorkersLearnEachInputInFull(t *testing.T) {
	s := newScript(t)
	s.join("w")
	s.submit("y", "x", "y<-x")
	s.finish("w", "x", 7)
	if c := s.run("w", "y"); len(c.InputSizes) > 0 || len(c.Nbytes) != 1 || len(c.WhoHas[0].Addresses) != 1 {
		t.Errorf("the worker got %+v", c)
	}
}

func TestResultsGoFromPythonToGoAndBack(t *testing.T) {
	s := newScript(t)
	s.join("dask")
	s.do(AddWorker{Address: "go", Name: "go", NThreads: 1, Status: "running", Runtimes: []string{"go"}})
	s.submit("z", "x", goDef("y<-x"), "z<-y")
	s.finish("dask", "x")
	if c := s.run("go", "y"); len(c.WhoHas[0].Addresses) != 1 || c.WhoHas[0].Addresses[0] != "dask" {
		t.Errorf("the task of Go got %+v", c)
	}
	s.finish("go", "y")
	if c := s.run("dask", "z"); c.WhoHas[0].Addresses[0] != "go" {
		t.Errorf("the task of Python got %+v", c)
	}
}

func TestAPausedWorkerOfGoAndPythonSavesResults(t *testing.T) {
	s := newScript(t)
	s.do(ofBoth("a"))
	s.do(ofBoth("b"))
	s.data("x", "a", 10)
	s.status("b", "paused")
	s.do(Retire{ID: 1, Address: "a", Timeout: time.Minute, Leaves: true})
	s.contains(s.said("b: fetch"), "x=[a]")
}

package state

import (
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// startingPython returns a worker that is named after its reason to start Python.
func startingPython(reason string) AddWorker {
	w := ofClass(reason, "", "go", "python")
	w.Host = "host"
	w.PythonStart = reason
	return w
}

func TestStandby_DependsOnTheOtherWorkers(t *testing.T) {
	for _, c := range []struct {
		first, second string
		want          int
	}{
		{wire.PythonOnDemand, wire.PythonDedicated, 0},
		{wire.PythonDedicated, wire.PythonOnDemand, 0},
		{wire.PythonConfigured, wire.PythonOnDemand, 1},
	} {
		s := newScript(t)
		s.do(startingPython(c.first))
		s.do(startingPython(c.second))
		s.submit("x y", "x", "y")
		if got := s.load(wire.PythonOnDemand); got != c.want {
			t.Errorf("with %s and %s, the on-demand worker has %d tasks, want %d", c.first, c.second, got, c.want)
		}
	}
}

func TestStandby_OutlastsTheDedicatedWorker(t *testing.T) {
	s := newScript(t, failUnsupported)
	plain := startingPython(wire.PythonOnDemand)
	plain.NThreads = 8
	plain.Resources = map[string]float64{"GPU": 1}
	s.do(plain)
	s.do(startingPython(wire.PythonDedicated))
	s.leave(wire.PythonDedicated)
	s.wait(time.Minute)

	s.contains(s.warningFor("free"), "--runtimes")
	s.submit("named gpu local g", restricted("named", plain.Name), needing("gpu", 1), restricted("local", "host"), goDef("g"))
	s.states("named processing", "gpu processing", "g processing", "free no-worker", "local no-worker")

	s.do(startingPython(wire.PythonConfigured))
	s.states("free processing")
}

func TestStandby_EndsIfAnAwaitedWorkerNeverJoins(t *testing.T) {
	s := newScript(t)
	s.do(AwaitDedicatedPython{})
	s.do(startingPython(wire.PythonOnDemand))
	s.submit("x", "x")
	s.states("x no-worker")

	s.wait(2 * rejoinTimeout)
	s.states("x processing")
}

func TestStandby_ContinuesAfterARestart(t *testing.T) {
	s := newJournaled(t)
	s.do(startingPython(wire.PythonDedicated))
	s.crash()

	s.do(startingPython(wire.PythonOnDemand))
	s.submit("x", "x")
	s.has("x", NoWorker)
}

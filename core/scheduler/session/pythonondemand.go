package session

import (
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/wire"
)

// pythonAccess says which Python work a worker that starts Python on demand does not get.
type pythonAccess struct {
	pythonStart string // see wire.WorkerPythonStart

	PythonBanned bool // clients may not run Python code on the worker or its nanny
	Standby      bool // it gets Python work only if a client selects it; see state.Machine.PythonStandby
	NeedsPlugins bool // Python plugins were withheld, so it needs them when it starts Python
}

// limitPython decides which Python work a new worker gets. It changes the registration in place,
// because the plugins in the reply depend on it.
func (s *Session) limitPython(w *Worker) {
	w.pythonStart = pythonStartOf(w)
	onDemand := w.pythonStart == wire.PythonOnDemand

	// Python tasks and requests carry their code. Workers of an earlier release run it even if they
	// did not offer to.
	onlyPython := w.Runs(runtimes.Python) && len(w.Registration.Runtimes) < 2
	chosen := onlyPython || (w.StartedPython() && !onDemand)
	if s.config.RefusesCode && !chosen {
		w.PythonBanned = true
		w.pythonStart = ""
		w.Registration.Python = false
		w.Registration.Runtimes = slices.DeleteFunc(slices.Clone(w.Registration.Runtimes), func(name string) bool {
			return name == runtimes.Python
		})
		return
	}

	if onDemand && s.machine.PythonStandby() {
		w.setStandby(true)
	}
}

// updateStandby follows the state machine when it has begun or ended the standby.
func (s *Session) updateStandby() {
	standby := s.machine.PythonStandby()
	count := 0
	for _, w := range s.workers {
		if w.pythonStart == wire.PythonOnDemand && w.Runs(runtimes.Python) {
			w.Registration = new(*w.Registration) // requests may be reading it
			w.setStandby(standby)
			count++
		}
	}

	if standby && count > 0 {
		s.log(hclog.Warn, "the cluster has workers of class python or dask, "+
			"so other workers run only the Python tasks that are restricted to them; "+
			"to share all Python work, start them with --runtimes=go,python,command (cluster.runtimes)")
	}
}

func (w *Worker) setStandby(standby bool) {
	w.Standby = standby
	if !w.StartedPython() { // a plugin would start it
		w.Registration.Python = !standby
		w.NeedsPlugins = w.NeedsPlugins || standby
	}
}

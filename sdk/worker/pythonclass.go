package worker

import (
	"slices"

	"github.com/gdask/gdask/sdk/worker/internal/engine"
)

// PythonClass makes a subclass of Python's gdask.WorkerClass run the tasks of every
// runtime, instead of an [Executor]. name is its dotted name or entry point, and config is
// its configuration as a JSON object. Each worker needs its own process, because the
// environment variables that the class sets apply to the whole process.
//
// Each further use of the option adds a class inside the earlier ones.
func PythonClass(name string, config []byte) ClassOption {
	return func(o *classOptions) {
		classes := append(slices.Clip(o.python.Classes), engine.PythonClass{Name: name, Config: config})
		PythonTasks(nil)(o)
		o.python.Classes = classes
	}
}

// resourceProviders returns the name of the class that provides each resource that is not configured.
func (s *stack) resourceProviders(configured map[string]float64) map[string]string {
	providers := map[string]string{}
	for _, m := range s.middlewares {
		for name := range m.resources {
			if _, ok := configured[name]; !ok {
				providers[name] = m.name
			}
		}
	}
	return providers
}

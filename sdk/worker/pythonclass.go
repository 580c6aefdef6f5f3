package worker

import "github.com/gdask/gdask/sdk/worker/internal/engine"

// PythonClass makes a subclass of Python's gdask.WorkerClass run the tasks of every
// runtime, instead of an [Executor]. name is its dotted name or entry point, and config is
// its configuration as a JSON object. Each worker needs its own process, because the
// environment variables that the class sets apply to the whole process.
func PythonClass(name string, config []byte) ClassOption {
	return func(o *classOptions) {
		PythonTasks(nil)(o)
		o.python.Class = &engine.PythonClass{Name: name, Config: config}
	}
}

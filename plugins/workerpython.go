package plugins

import (
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// UsePython sets the own Python of the workers that start from now on, and of their nannies. choose
// receives a worker's environment variables, in which GDASK_PYTHON is the configured interpreter,
// and returns those that select the Python.
func (c *WorkerClasses) UsePython(choose func(env []string) []string) {
	c.choosePython.Store(&choose)

	c.packaged.mu.Lock()
	defer c.packaged.mu.Unlock()
	clear(c.packaged.found) // another Python has other classes
}

// withPython adds the variables that select the workers' Python to a worker's environment.
func (c *WorkerClasses) withPython(env []string, inProcess bool) []string {
	if python := c.interpreter(); python != "" {
		env = process.WithOverrides(env, map[string]string{interpreter.PythonEnv: python})
	}

	choose := c.choosePython.Load()
	if choose == nil {
		return env
	}

	// Tasks get all of this process's variables, even if their plugin does not.
	changes := interpreter.Changes(process.WithDefaults(env, withEntries(nil, c.environ)), *choose)
	if inProcess {
		return interpreter.WithOverrides(env, changes)
	}
	return process.WithOverrides(env, changes)
}

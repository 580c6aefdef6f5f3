package plugins

import (
	"context"
	"slices"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

// nannyChangesEnv names what nanny plugins have changed of the worker's class and arguments; see sdk/python/gdask_worker/changes.py.
const nannyChangesEnv = "GDASK_NANNY_CHANGES"

// pythonWatchInterval is the least time between two looks of a nanny at the memory of a worker that watches its Python process itself.
const pythonWatchInterval = 2 * time.Second

// addScripts makes the classes known that an interpreter runs.
func (c *WorkerClasses) addScripts() {
	for name := range c.settings.Scripts {
		delete(c.builtins, name)
		if !slices.Contains(c.catalog.Builtins, name) {
			c.catalog.Builtins = append(c.catalog.Builtins, name)
		}
	}
	c.catalog.Override[worker.Dask] = true // plugins could have this name before the builtin class had it
	for _, name := range c.catalog.Builtins {
		interpreted := c.settings.Scripts[name] != nil || c.builtins[name].RunsPython()
		if interpreted && !c.catalog.Override[name] {
			delete(c.catalog.Commands, name) // it is the interpreter
		}
	}
}

// hasPythonProcess reports whether the workers of a plugin are this program, and start a process for tasks in Python.
func (c *WorkerClasses) hasPythonProcess(plugin catalog.Entry) bool {
	class := c.builtins[plugin.Name]
	return plugin.Builtin && class != nil && class.RunsPython()
}

// withInterpreter adds the interpreter that the user has chosen, if the plugin needs one.
func (c *WorkerClasses) withInterpreter(plugin catalog.Entry, spec launch.Spec) launch.Spec {
	if python := c.classes[plugin.Name].Command; python != "" && c.hasPythonProcess(plugin) {
		spec.Env = process.WithOverrides(spec.Env, map[string]string{interpreter.PythonEnv: python})
	}
	if !plugin.Builtin {
		return spec
	}
	return c.withScript(plugin.Name, spec)
}

// withScript has the script of a class run, if there is one.
func (c *WorkerClasses) withScript(class string, spec launch.Spec) launch.Spec {
	script := c.settings.Scripts[class]
	if script == nil {
		return spec
	}
	if class == worker.Dask { // whose command would name a plugin
		class = worker.Python
	}
	spec.Script, spec.AnyName = script(c.classes[class].Command), true
	return spec
}

// daskIfNeeded has one of Dask's own workers start in the place of one in Go that could not do what is asked of it.
func (c *WorkerClasses) daskIfNeeded(plugin catalog.Entry, spec launch.Spec, n *workerNanny) launch.Spec {
	if n == nil || !c.hasPythonProcess(plugin) {
		return spec
	}
	switch changed := environment(spec.Env).get(nannyChangesEnv); {
	case changed != "":
		n.Logger().Info("the next worker is of the class dask, since nanny plugins have changed its options", "options", changed)
	case n.SchedulerIsOlder():
		n.Logger().Info("the next worker is of the class dask, since the scheduler is of an older release", "scheduler", n.Scheduler())
	default:
		return spec
	}
	return c.withScript(worker.Dask, spec)
}

// checkPython returns an error if the workers of a class need a Python and would find none. spec says how to start them.
func (c *WorkerClasses) checkPython(ctx context.Context, class string, spec func(catalog.Entry) (launch.Spec, error)) error {
	plugin, err := c.catalog.Resolve(class)
	if err != nil || !c.hasPythonProcess(plugin) {
		return err
	}
	s, err := spec(plugin)
	if err != nil {
		return err
	}
	if s = c.withScript(worker.Dask, s); s.Script == nil {
		return nil
	}
	return launch.Validate(ctx, s)
}

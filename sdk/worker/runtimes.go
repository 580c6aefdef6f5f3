package worker

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/program/delivery"
	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	gdaskprogram "github.com/gdask/gdask/sdk/python/gdask_program"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
	gdasktoken "github.com/gdask/gdask/sdk/python/gdask_token"
	gdaskworker "github.com/gdask/gdask/sdk/python/gdask_worker"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/runtimetable"
)

// Runtimes sets the task runtimes that the class supports. The default is "go", for Go
// functions, "python", for tasks from Dask clients, and "command", for gdask submit; see
// [ProgramCommand] for an exception. A worker starts its Python process when a task first
// needs it, so Python need not be installed until then.
//
// Runtimes defined with [Runtime] are always added, so listing only those limits the class
// to them. Execute must handle any other runtime listed here itself, using [Task.Spec].
func Runtimes(names ...string) ClassOption {
	return func(o *classOptions) {
		o.runtimes = append(o.runtimes, names...)
		o.listsRuntimes = o.listsRuntimes || len(names) > 0
	}
}

// PythonTasks makes workers start their Python process before they join the cluster, and
// fail if they cannot. Most classes do not need it; see [Runtimes]. Workers that start
// Python on demand leave Python tasks to such workers.
//
// If script is not nil, it replaces the process: it writes any files that the process
// needs under dir and returns the command to run in the environment env.
func PythonTasks(
	script func(ctx context.Context, dir string, env []string) (path string, args []string, err error),
) ClassOption {
	return func(o *classOptions) {
		o.python = engine.PythonSettings{Command: script, Required: true, Dedicated: true}
		o.runtimes = append(o.runtimes, exec.RuntimeGo, exec.RuntimePython)
	}
}

// runtimes returns the table of runtimes for a worker whose executor is ex.
func (c *Class) runtimes(ex Executor, commands *commands) exec.Runtimes {
	_, isolates := ex.(ProgramCommand)
	names := c.opts.runtimes
	if names == nil {
		names = runtimetable.Default(isolates)
	} else if !isolates && !c.opts.listsRuntimes {
		names = append(slices.Clip(names), command.Runtime)
	}

	table := newRuntimes(names, commands, c.opts.listsRuntimes)
	for _, f := range c.opts.functions {
		table = runtimetable.With(table, f.runtime(ex))
	}
	return table
}

// combineRuntimes returns the table of runtimes for a worker with the given classes.
func combineRuntimes(middlewares []*middleware) (exec.Runtimes, error) {
	var classes []*runtimetable.Class
	for _, m := range middlewares {
		classes = append(classes, &runtimetable.Class{
			Name:          m.name,
			Runtimes:      m.runtimes,
			Defines:       m.defines,
			WrapsPrograms: m.programCommand != nil,
		})
	}
	return runtimetable.Combine(classes)
}

// newRuntimes returns the table for a list of names; see [commands.runtime] for listed.
func newRuntimes(names []string, commands *commands, listed bool) exec.Runtimes {
	var table exec.Runtimes
	for _, name := range names {
		switch {
		case table.Find(name) != nil: // listed twice
		case name == exec.RuntimeGo:
			table = append(table, exec.GoRuntime())
		case name == exec.RuntimePython:
			table = append(table, exec.Runtime{Name: name, Host: engine.PythonHost})
		case name == command.Runtime:
			table = append(table, commands.runtime(listed))
		default:
			table = append(table, exec.Runtime{Name: name})
		}
	}

	return table
}

// sampleExecutor returns a value with the same methods as the class's executors, which
// must not be called. If the configuration is incomplete, their type may be unknown.
func (c *Class) sampleExecutor() (ex Executor, known bool) {
	// If building an executor panics, the results keep the values set below. Validate
	// reports the panic if the user's configuration causes it.
	defer func() { _ = recover() }()

	ex = c.configured
	known = c.configured != nil
	if built, err := c.core.Make(); err == nil {
		return built, true
	}
	return ex, known
}

// chooseRuntimes limits the runtimes of a worker's classes to the ones that its options allow.
func (c *Class) chooseRuntimes(s *engine.Settings, all exec.Runtimes) error {
	wanted := s.Options.Runtimes
	for _, name := range wanted {
		if all.Find(name) == nil {
			return fmt.Errorf("runtime %q is not supported; limit the runtimes to %s, or use another class",
				name, strings.Join(all.Names(), ", "))
		}
	}

	s.Runtimes = slices.DeleteFunc(slices.Clone(all), func(r exec.Runtime) bool {
		return len(wanted) > 0 && !slices.Contains(wanted, r.Name)
	})

	// With Python, preloads may name Python modules, which are not in the registry.
	if s.Runtimes.Find(exec.RuntimePython) == nil {
		if err := s.Preload.Check(s.Registry); err != nil {
			return fmt.Errorf("preload %w", err)
		}
	}

	if c.opts.python.Classes != nil && all.Find(exec.RuntimePython) == nil {
		return fmt.Errorf("a Python class needs the runtime \"python\", but the other classes allow only %s; "+
			"remove one of them from the list", strings.Join(all.Names(), ", "))
	}

	s.Python = c.opts.python
	s.Python.Dedicated = s.Python.Dedicated || slices.ContainsFunc(s.Layers, func(l Layer) bool { return l.RequiresPython })
	s.Python.Required = s.Python.Required || s.Python.Dedicated || slices.Contains(wanted, exec.RuntimePython)
	if s.Python.Command == nil {
		s.Python.Command = pythonCommand("")
		s.Python.OpenEnvironment = openEnvironment
	}

	return nil
}

// pythonCommand starts the Python process with the given interpreter, or the worker's own if that is empty.
func pythonCommand(python string) engine.PythonCommand {
	return func(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
		return interpreter.Plugin(ctx, python, interpreter.WorkerKey, env, dir, gdasktasks.Name, map[string]fs.FS{
			gdasktasks.Name:   gdasktasks.Source,
			gdaskprogram.Name: gdaskprogram.Source,
			gdaskworker.Name:  gdaskworker.Source,
			gdaskplugin.Name:  gdaskplugin.Source,
			gdasktoken.Name:   gdasktoken.Source,
			gdaskcompat.Name:  gdaskcompat.Source,
		})
	}
}

func openEnvironment(ctx context.Context, fetcher *delivery.Fetcher, id string, env []string) (*engine.SentEnvironment, error) {
	e, err := interpreter.OpenEnvironment(ctx, fetcher, id, env)
	if err != nil {
		return nil, err
	}

	return &engine.SentEnvironment{
		Version:   e.Version,
		Path:      e.Path,
		Isolated:  e.Isolated,
		Root:      e.Root,
		Setup:     e.Setup,
		Command:   pythonCommand(e.Python),
		Variables: e.Variables,
		Close:     e.Close,
	}, nil
}

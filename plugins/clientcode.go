package plugins

import (
	"context"
	"slices"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// RuntimesWithoutClientCode returns the value for o.Runtimes that turns off Python and commands,
// whose tasks carry their code, unless the class or the options ask for them. Such a limit also
// binds the nanny.
func (c *WorkerClasses) RuntimesWithoutClientCode(
	ctx context.Context, class string, o worker.StartOptions,
) ([]string, error) {
	list, err := c.resolveList(class)
	if err != nil {
		return nil, err
	}

	plugin := list.combinedEntry()
	hasPythonPreloads := plugin.Builtin && o.Preload.Check(c.settings.Functions) != nil
	if len(o.Runtimes) > 0 || hasPythonPreloads || c.isForPython(ctx, plugin) {
		return o.Runtimes, nil
	}

	d, err := c.DescribeClass(ctx, class)
	if err != nil {
		return nil, err
	}

	kept := slices.DeleteFunc(slices.Clone(d.Runtimes), func(name string) bool {
		return name == pythonRuntime || name == command.Runtime
	})
	if len(kept) == len(d.Runtimes) {
		return nil, nil
	}
	return kept, nil // empty, and so no limit, if the class exists only for such tasks
}

// pythonStart returns the value of [wire.WorkerPythonStart] for a worker's nanny.
func (c *WorkerClasses) pythonStart(ctx context.Context, plugin catalog.Entry, o worker.StartOptions) string {
	switch {
	case plugin.Python != nil:
		return wire.PythonConfigured
	case c.isForPython(ctx, plugin):
		return wire.PythonDedicated
	case slices.Contains(o.Runtimes, pythonRuntime):
		return wire.PythonConfigured
	}
	return wire.PythonOnDemand
}

// isForPython reports whether an operator who selects the class has asked for Python.
func (c *WorkerClasses) isForPython(ctx context.Context, plugin catalog.Entry) bool {
	if plugin.Python != nil {
		return true
	}
	if plugin.Builtin {
		return c.settings.Scripts[plugin.Name] != nil || c.hasPythonProcess(plugin)
	}

	d, err := c.DescribeClass(ctx, plugin.Name)
	if err != nil {
		return false // starting the worker reports it
	}
	return slices.Contains(d.Capabilities, pluginhandshake.CapabilityPythonTasks)
}

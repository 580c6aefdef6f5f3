package workers

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

func (w *Workers) runtimeHandlers() request.Handlers {
	return request.Handlers{
		"runtimes":        request.Find(listRuntimes),
		"worker_runtime":  w.workerRuntime,
		"managed_workers": func(c *request.Call) (any, error) { return "OK", c.Apply(state.ManagedWorkers{}) },
	}
}

// listRuntimes describes the cluster's runtimes, so that clients can check a task before
// they send it.
func listRuntimes(l *loop.Loop) any {
	all, complete := l.Machine().Runtimes()
	described := message.OrderedMap{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		described = append(described,
			message.Entry{name, message.OrderedMap{{"schema", all[name].Schema}, {"workers", all[name].Workers}}})
	}
	return message.OrderedMap{{"runtimes", described}, {"complete", complete}}
}

// workerRuntime handles a worker's report that it started a runtime after registering, or
// failed to. A report from a disconnected worker succeeds too, since that worker's next
// registration carries the outcome.
func (w *Workers) workerRuntime(c *request.Call) (any, error) {
	address, runtime := c.Text("address"), c.Text("runtime")
	if address == "" || runtime == "" {
		return nil, message.PythonError("ValueError", "worker_runtime: the fields address and runtime are required")
	}

	versions := message.Clone(c.Opaque("versions"))
	extra := message.Clone(c.Opaque("extra"))
	var invalid error
	var started *request.Target // set if the worker has just started Python
	withheld := forwardsLogs
	err := c.Change(func(l *loop.Loop) {
		switch worker := l.Session().Worker(address); {
		case worker == nil:
		case c.Has("error"):
			l.Session().WithdrawRuntime(worker, runtime, cmp.Or(c.Text("error"), "no reason given"))
		default:
			before := worker.StartedPython()
			invalid = l.StartedRuntime(worker, runtime, versions, extra)
			if !before && worker.StartedPython() {
				started = new(request.ToWorker(worker))
				if worker.NeedsPlugins {
					withheld = nil // all
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}

	if started != nil { // before responding, since the worker's first task waits for the response
		if err := w.plugins.installWithheld(c, *started, withheld); err != nil {
			c.Log.Warn("failed to install plugins in a worker's Python process", "worker", address, "error", err)
		}
	}

	return "OK", invalid
}

// installWithheld sends a worker or nanny the Python plugins that it did not get when it
// registered. If withheld is not nil, it selects them.
func (p *plugins) installWithheld(c *request.Call, to request.Target, withheld func(name string) bool) error {
	var errs []error
	err := p.python.message(nil, withheld).Each(func(name string, plugin wire.Opaque) {
		_, failed := c.CallAll(c.Ctx, []request.Target{to}, p.addOp, "name", name, "plugin", plugin)
		errs = append(errs, failed...)
	})
	return errors.Join(append(errs, err)...)
}

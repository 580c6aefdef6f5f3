package workers

import (
	"cmp"
	"maps"
	"slices"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
)

var runtimeHandlers = request.Handlers{
	"runtimes":       request.Find(listRuntimes),
	"worker_runtime": workerRuntime,
}

// listRuntimes describes the cluster's runtimes, so that clients can check a task before
// they send it.
func listRuntimes(l *loop.Loop) any {
	all, complete := l.Machine.Runtimes()
	described := message.OrderedMap{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		described = append(described, message.Entry{name, message.OrderedMap{{"schema", all[name].Schema}, {"workers", all[name].Workers}}})
	}
	return message.OrderedMap{{"runtimes", described}, {"complete", complete}}
}

// workerRuntime handles a worker's report that it started a runtime after registering, or
// failed to. A report from a disconnected worker succeeds too, since that worker's next
// registration carries the outcome.
func workerRuntime(c *request.Call) (any, error) {
	address, runtime := c.Text("address"), c.Text("runtime")
	if address == "" || runtime == "" {
		return nil, message.PythonError("ValueError", "worker_runtime: the fields address and runtime are required")
	}
	versions, extra := message.Clone(c.Opaque("versions")), message.Clone(c.Opaque("extra"))
	var invalid error
	err := c.Change(func(l *loop.Loop) {
		switch w := l.Workers[address]; {
		case w == nil:
		case c.Has("error"):
			l.WithdrawRuntime(w, runtime, cmp.Or(c.Text("error"), "no reason given"))
		default:
			invalid = l.StartedRuntime(w, runtime, versions, extra)
		}
	})
	if err != nil {
		return nil, err
	}
	return "OK", invalid
}

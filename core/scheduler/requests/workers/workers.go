// Package workers handles reports from workers, and requests that start, stop, configure
// or contact workers.
package workers

import (
	"fmt"
	"maps"
	"sync/atomic"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/programs"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/wire"
)

// Workers holds the state needed to set up joining workers and to retire departing ones.
type Workers struct {
	scheduler             *request.Scheduler
	plugins, nannyPlugins *plugins
	syncing               map[*session.Worker]bool // see SyncPlugins; owned by the loop
	Programs              *programs.Programs
	SkipRetirement        atomic.Bool // all workers are closing, so data need not be moved
}

// New returns a Workers for the given scheduler.
func New(s *request.Scheduler) *Workers {
	w := &Workers{
		scheduler:    s,
		plugins:      newPlugins("plugin-add", "plugin-remove", false),
		nannyPlugins: newPlugins("plugin_add", "plugin_remove", true),
		syncing:      map[*session.Worker]bool{},
		Programs:     programs.New(s.Options.Programs, programCluster{s}, s.Log),
	}
	w.plugins.golang.id = uploads.ID{Role: uploads.Worker, Go: true}
	w.plugins.python.id = uploads.ID{Role: uploads.Worker}
	w.nannyPlugins.golang.id = uploads.ID{Role: uploads.Nanny, Go: true}
	w.nannyPlugins.python.id = uploads.ID{Role: uploads.Nanny}
	return w
}

// Handlers returns the package's request handlers.
func (w *Workers) Handlers() []request.Handlers {
	return []request.Handlers{
		workerHandlers, broadcastHandlers, restartHandlers, scaleDownHandlers, poolHandlers, reloadHandlers,
		w.retireHandlers(), w.pluginHandlers(), w.programHandlers(), w.runtimeHandlers(),
	}
}

var workerHandlers = request.Handlers{
	"heartbeat_worker": heartbeat,
	"unregister":       unregister,
	"worker_exited":    workerExited,
	"set_resources":    setResources,
	"ncores":           request.PerWorker(ncores),
	"ncores_running":   runningCores,
	"await_workers":    awaitWorkers,
}

// awaitWorkers lets a client wait for absent workers before it selects workers itself.
func awaitWorkers(c *request.Call) (any, error) {
	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}

	defer c.CancelOnDisconnect()()
	_, err = c.AwaitTargets(names, false)
	return nil, err
}

// unregister handles the message that a closing worker, or its nanny, sends.
func unregister(c *request.Call) (any, error) {
	response := "already-removed"
	err := c.Change(func(l *loop.Loop) {
		for _, w := range l.Session().FindWorkers([]string{c.Text("address")}) {
			w.ExpectedExit = true
			l.Session().RemoveWorker(w, "unregistered")
			response = "OK"
		}
	})
	return response, err
}

// workerExited handles a report that a worker process exited. It is sent only by gdask
// nannies, and by workers whose Python process exited.
func workerExited(c *request.Call) (any, error) {
	lines, err := c.Texts("last_log")
	if err != nil {
		return nil, err
	}

	running, err := c.Keys("running")
	if err != nil {
		return nil, err
	}

	c.Loop.Push(state.WorkerExit{
		Address:  c.Text("address"),
		Pid:      int(c.Float("pid", 0)),
		ExitCode: int(c.Float("code", 0)),
		Signal:   c.Text("signal"),
		OOM:      c.Bool("out_of_memory", false),
		LastLog:  lines,
		Expected: c.Bool("expected", false),
		Cause:    c.Text("cause"),
		Reason:   c.Text("reason"),
		Running:  running,
		FromJob:  true,
	})

	address := c.Text("address")
	return request.Query(c, func(l *loop.Loop) string {
		if l.Machine().WasIsolating(address) {
			return wire.ExitBlamedOnTask
		}
		return "OK"
	})
}

// setResources handles a worker's report that its resources have changed.
func setResources(c *request.Call) (any, error) {
	fields, err := message.SplitMap(c.Opaque("resources"))
	if err != nil {
		return nil, fmt.Errorf("operation %s: field resources: %w", c.Operation, err)
	}

	amounts := make(map[string]float64, len(fields))
	for name, v := range fields {
		var n wire.Number
		if _, err := n.UnmarshalMsg(v.Raw); err != nil || !(n >= 0) {
			return nil, message.PythonError("ValueError", "set_resources: amount of %q must be a non-negative number", name)
		}
		amounts[name] = float64(n)
	}

	name := c.Text("worker")
	known := false
	err = c.Change(func(l *loop.Loop) {
		for _, w := range l.Session().FindWorkers([]string{name}) {
			known = true
			reg := *w.Registration
			reg.Resources = wire.Resources{}
			maps.Copy(reg.Resources, w.Registration.Resources)
			maps.Copy(reg.Resources, amounts)
			w.Registration = &reg
			l.Apply(state.SetResources{Worker: w.Address, Resources: amounts})
		}
	})
	if err == nil && !known {
		err = message.PythonError("KeyError", "set_resources: no worker %q", name)
	}
	return "OK", err
}

func ncores(_ *loop.Loop, w *session.Worker) any { return w.Registration.NThreads }

// runningCores responds with the workers to which a client may scatter data directly.
func runningCores(c *request.Call) (any, error) {
	names, err := c.WorkerNames()
	if err != nil {
		return nil, err
	}

	out := message.OrderedMap{}
	err = c.Read(func(l *loop.Loop) {
		for _, w := range l.Session().ScatterTargets(names, c.FromDask(), 0) {
			out = append(out, message.Entry{w.Address, w.Registration.NThreads})
		}
	})
	return message.NewResponse(out), err
}

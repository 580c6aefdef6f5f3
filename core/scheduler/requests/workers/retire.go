package workers

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

// retireTimeout is the default time a worker has to finish its tasks and hand off its
// data. After that it is closed if no data would be lost, and kept otherwise.
const retireTimeout = 60 * time.Second

func (w *Workers) retireHandlers() request.Handlers {
	return request.Handlers{"retire_workers": w.RetireWorkers}
}

// RetireWorkers closes workers without losing data that has no other replica. The
// response describes the retired workers. A gdask client can also request a report of the
// workers that were kept, and why.
func (w *Workers) RetireWorkers(c *request.Call) (any, error) {
	if c.Has("replacement") {
		return w.handOver(c)
	}

	names, err := retireNames(c)
	if err != nil {
		return nil, err
	}

	r := retirement{
		names:    names,
		timeout:  c.Duration("timeout", retireTimeout),
		stimulus: c.Text("stimulus_id"),
		close:    c.Bool("close_workers", false),
		remove:   c.Bool("remove", true),
	}
	if !r.close && !r.remove { // sent by a worker that is shutting itself down
		r.workerLeaves = true
	} else if p := c.Pools(); p != nil {
		r.beforeExit = p.WorkersRetired
	}

	if !r.workerLeaves && len(names) > 0 {
		recordWorkers(c, status.Retired, "asked to retire", names)

		if _, err := c.AwaitWorkers(names, r.timeout); err != nil {
			return nil, err
		}
	}

	if err := w.retire(c, &r); err != nil {
		return nil, err
	}
	if c.Bool("report", false) {
		report := message.OrderedMap{{"retired", r.retired}, {"kept", r.kept}}
		if r.unregistered {
			report = append(report, message.Entry{"unregistered", true})
		}
		return message.NewResponse(report), nil
	}

	return message.NewResponse(r.retired), nil
}

// handOverTimeout is how long a worker that is being replaced waits while none of its results move.
const handOverTimeout = 30 * time.Second

// handOver moves the results of a worker that its nanny is replacing, and responds whether
// all of them are safe. The field "replacement" is "move"; "rescue" if the worker will exit
// regardless, so that paused workers are asked too; or "cancel" if it stays after all.
func (w *Workers) handOver(c *request.Call) (any, error) {
	address, step := c.Text("address"), c.Text("replacement")
	binding := c.Text("binding")
	if step == "cancel" {
		return nil, c.Change(func(l *loop.Loop) { l.Apply(state.CancelReplacement{Address: address}) })
	}

	results, err := c.Loop.RunOperations(c.Ctx, func() []func(int64) state.Event {
		return []func(int64) state.Event{func(id int64) state.Event {
			return state.Retire{
				ID:           id,
				Address:      address,
				Timeout:      handOverTimeout,
				WhileCopying: true,
				Replaced:     true,
				Binding:      binding,
				Leaves:       step == "rescue",
				StimulusID:   "worker-replace",
			}
		}}
	})
	if err != nil {
		return nil, err
	}
	return message.NewResponse(message.OrderedMap{{"outcome", results[0].Status}, {"reason", results[0].Reason}}), nil
}

// StopNannies tells nannies that are between two workers that the cluster is shutting down.
// They would otherwise take the shutdown for a crash, and wait for the next scheduler.
func (w *Workers) StopNannies(ctx context.Context, addresses []string) {
	targets := make([]request.Target, len(addresses))
	for i, a := range addresses {
		targets[i] = request.Target{Name: a, Address: a, Ctx: ctx}
	}
	w.scheduler.CallAll(ctx, targets, "terminate", "reason", "scheduler-close", "gdask_scheduler", w.scheduler.ID) // the nannies may be gone
}

// choiceFields are the fields that control how the scheduler selects workers to close.
var choiceFields = []string{"memory_ratio", "n", "key", "minimum", "target", "attribute"}

// retireNames returns the workers named in the request. If there are none, the scheduler
// selects them.
func retireNames(c *request.Call) ([]string, error) {
	if c.Has("workers") && c.Has("names") {
		return nil, message.PythonError("TypeError",
			"retire_workers: workers and names are mutually exclusive; specify only one")
	}

	others := c.Others("op", "reply", "close", "serializers", "workers", "names", "close_workers", "remove",
		"stimulus_id", "timeout", "report")
	for _, name := range others {
		if !slices.Contains(choiceFields, name) {
			return nil, message.PythonError("TypeError", "retire_workers got an unexpected keyword argument %q", name)
		}
	}

	if len(others) > 0 && (c.Has("workers") || c.Has("names")) {
		return nil, message.PythonError("TypeError", "retire_workers: %s and worker names are mutually exclusive; either name "+
			"the workers or let the scheduler select them",
			strings.Join(others, ", "))
	}

	for _, f := range []string{"workers", "names"} {
		if c.Has(f) {
			return c.Texts(f)
		}
	}
	return chooseWorkersToClose(c)
}

// retirement holds a request to retire workers, and its result.
type retirement struct {
	names         []string
	timeout       time.Duration
	stimulus      string
	close, remove bool
	workerLeaves  bool                 // requested by the worker, which closes itself
	byPool        bool                 // requested by a pool, which reports kept workers itself and waits while results are being copied
	beforeExit    func(names []string) // if non-nil, called with the workers that are about to exit

	workers       []*session.Worker
	retired, kept message.OrderedMap // by address: the worker's identity, or the reason it was kept
	keptNames     map[string]string  // kept, by name
	unregistered  bool               // the worker that asked is neither registered nor already retired, so no data moved
}

// retire retires all workers in r concurrently and waits for them. On error, all workers
// are kept.
func (w *Workers) retire(c *request.Call, r *retirement) (err error) {
	r.retired = message.OrderedMap{}
	r.kept = message.OrderedMap{}
	r.keptNames = map[string]string{}
	if r.workerLeaves && w.SkipRetirement.Load() {
		return nil
	}

	defer func() {
		if err != nil && !r.workerLeaves {
			r.resumeRetired(c.Loop)
		}
	}()

	results, err := c.Loop.RunOperations(c.Ctx, func() (events []func(int64) state.Event) {
		r.workers = c.Loop.Session().FindWorkers(r.names)

		// A worker can ask before it notices that its scheduler has crashed, or has removed it as dead.
		r.unregistered = r.workerLeaves && len(r.workers) == 0 && !slices.ContainsFunc(r.names, c.Loop.HasClosed)

		for _, w := range r.workers {
			events = append(events, func(id int64) state.Event {
				return state.Retire{
					ID:           id,
					Address:      w.Address,
					Timeout:      r.timeout,
					Leaves:       r.workerLeaves,
					WhileCopying: r.byPool,
					StimulusID:   r.stimulus,
				}
			})
		}

		return events
	})
	if err != nil || len(results) == 0 {
		return err
	}

	if r.remove && !r.close {
		r.awaitRetiring(c)
	}

	err = r.finish(c, results)
	if err == nil && r.close {
		r.waitForExit(c.Ctx)
	}
	return err
}

// resumeRetired puts workers back into service that had already retired when the rest of
// the request failed.
func (r *retirement) resumeRetired(l *loop.Loop) {
	workers := r.workers
	l.Post(func() {
		for _, w := range workers {
			l.Apply(state.ResumeRetired{Address: w.Address, StimulusID: r.stimulus})
		}
	})
}

// waitForExit waits for Dask workers to exit. They contact their nanny while exiting, and
// would hang if a cluster manager had already stopped it on receiving the response.
func (r *retirement) waitForExit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()

	for _, w := range r.workers {
		if _, kept := r.keptNames[w.Name]; !w.GDask && !kept {
			select {
			case <-loop.WorkerDisconnected(w):
			case <-ctx.Done():
			}
		}
	}
}

// awaitRetiring waits until Dask workers know that they are retiring. A cluster manager
// stops them as soon as it has the response, and a worker that is already exiting treats
// the notification as an error.
func (r *retirement) awaitRetiring(c *request.Call) {
	ctx, cancel := context.WithTimeout(c.Ctx, retiringTimeout)
	defer cancel()

	for ctx.Err() == nil {
		var changed <-chan struct{}
		unaware := false
		err := c.Loop.Read(ctx, func() {
			changed = c.Loop.PeersChanged()
			unaware = slices.ContainsFunc(r.workers, func(w *session.Worker) bool {
				reported := state.DutyOf(w.Reported)
				return !w.GDask && !w.Removed() && reported != state.Draining && reported != state.Leaving
			})
		})
		if err != nil || !unaware {
			return
		}

		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

const (
	retiringTimeout = 2 * time.Second // timeout for awaitRetiring
	exitTimeout     = 5 * time.Second // timeout for waitForExit
)

// finishedPerTurn is the number of retired workers that are removed before the loop may do other work.
const finishedPerTurn = 100

// finish removes the workers that retired successfully and records events.
func (r *retirement) finish(c *request.Call, results []state.OperationResult) error {
	ctx := c.Ctx
	for start := 0; start < len(results); start += finishedPerTurn {
		end := min(start+finishedPerTurn, len(results))
		err := c.Loop.Do(ctx, func() {
			if start == 0 {
				r.announceExits(results)
			}
			for i := start; i < end; i++ {
				r.finishWorker(c.Loop, r.workers[i], results[i])
			}
			if end == len(results) {
				r.recordEvents(c.Loop)
			}
		})
		if err != nil {
			return err
		}

		ctx = c.Lifetime // it is too late to keep all workers
	}
	return nil
}

func (r *retirement) announceExits(results []state.OperationResult) {
	if r.beforeExit == nil {
		return
	}

	var names []string
	for i, w := range r.workers {
		if results[i].Status == state.OperationOK {
			names = append(names, w.Name)
		}
	}
	r.beforeExit(names)
}

// finishWorker handles the result for one worker.
func (r *retirement) finishWorker(l *loop.Loop, w *session.Worker, result state.OperationResult) {
	leftCleanly := result.Status == state.OperationWorkerGone && len(result.Keys) == 0
	if result.Status != state.OperationOK && !leftCleanly {
		level := hclog.Warn
		if r.byPool {
			level = hclog.Debug
		}
		l.Log().Log(level, "failed to retire worker", "address", w.Address, "name", w.Name, "reason", result.Reason)
		r.kept = append(r.kept, message.Entry{w.Address, result.Reason})
		r.keptNames[w.Name] = result.Reason
		return
	}

	current := l.Session().Worker(w.Address)
	if w.Removed() && current != nil && result.Status == state.OperationOK {
		w = current // the worker reconnected in the meantime; retire it anyway
	}

	r.retired = append(r.retired, message.Entry{w.Address, w.Identity()})

	_, expires := w.Registration.Extra.Field("gdask_seconds_left")
	switch {
	case r.byPool && expires:
		w.Departure = "its pool was scaled down, or its time limit was near"
	case r.byPool:
		w.Departure = "its pool was scaled down"
	case !r.workerLeaves:
		w.Departure = "it was retired"
	}

	l.CloseWorker(w, r.close, r.remove)
}

// recordEvents records the outcome as events.
func (r *retirement) recordEvents(l *loop.Loop) {
	retired, kept := addressesIn(r.retired), addressesIn(r.kept)
	stimulus := message.Entry{"stimulus_id", r.stimulus}
	l.RecordFields("all", message.OrderedMap{
		{"action", "retire-workers"},
		stimulus,
		{"retired", retired},
		{"could-not-retire", kept},
	})

	for _, a := range retired {
		l.RecordFields(a, message.OrderedMap{{"action", "retired"}, stimulus})
	}

	for _, f := range r.kept {
		l.RecordFields(f.Name, message.OrderedMap{{"action", "could-not-retire"}, stimulus, {"reason", f.Value}})
	}
}

func addressesIn(o message.OrderedMap) []string {
	out := make([]string, len(o))
	for i, f := range o {
		out[i] = f.Name
	}
	return out
}

// Retire closes the given workers, identified by address or name, once they have finished
// their tasks and handed off any data with no other replica. A worker is kept if that is
// impossible or if no data moves within the timeout; kept maps the names of those workers
// to the reason.
func (w *Workers) Retire(c *request.Call, workers []string, timeout time.Duration) (kept map[string]string, err error) {
	names := append([]string{}, workers...) // nil would mean all workers
	r := retirement{names: names, timeout: timeout, stimulus: "retire-workers", byPool: true}
	if err := w.retire(c, &r); err != nil {
		return nil, err
	}
	return r.keptNames, nil
}

// maxNamedWorkers is the maximum number of workers listed in a history event.
const maxNamedWorkers = 10

// recordWorkers records the caller's action on the named workers in the history. Nil
// names means all workers.
func recordWorkers(c *request.Call, t status.EventType, verb string, names []string) {
	found, err := request.Query(c, func(l *loop.Loop) []*session.Worker { return l.Session().FindWorkers(names) })
	if err != nil || len(found) == 0 {
		return
	}

	var named []string
	for _, w := range found[:min(len(found), maxNamedWorkers)] {
		named = append(named, w.Name)
	}

	if len(found) > len(named) {
		named = append(named, "…")
	}
	c.RecordChange(t, fmt.Sprintf("%s %s: %s", verb, units.Count(len(found), "worker"), strings.Join(named, ", ")))
}

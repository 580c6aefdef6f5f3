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
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
)

// retireTimeout is how long a worker may take to finish its tasks and hand over its
// data, when the caller gives no timeout. After that it is closed if no data would be
// lost, and otherwise stays.
const retireTimeout = 60 * time.Second

func (w *Workers) retireHandlers() request.Handlers {
	return request.Handlers{"retire_workers": w.RetireWorkers}
}

// RetireWorkers closes workers without losing data that only they hold. The answer
// describes the retired workers. gdask clients also ask for a report of the workers
// that stay, and why.
func (w *Workers) RetireWorkers(c *request.Call) (any, error) {
	names, err := retireNames(c)
	if err != nil {
		return nil, err
	}
	r := retirement{
		names: names, timeout: c.Duration("timeout", retireTimeout), stimulus: c.Text("stimulus_id"),
		close: c.Bool("close_workers", false), remove: c.Bool("remove", true),
	}
	if !r.close && !r.remove { // sent by a worker that is about to close by itself
		r.workerLeaves = true
	} else if p := c.Pools(); p != nil {
		r.beforeEnd = p.WorkersRetired
	}
	if !r.workerLeaves && len(names) > 0 {
		recordWorkers(c, status.Retired, "asked to retire", names)
	}
	if err := w.retire(c, &r); err != nil {
		return nil, err
	}
	if c.Bool("report", false) {
		return message.NewResponse(message.OrderedMap{{"retired", r.retired}, {"kept", r.kept}}), nil
	}
	return message.NewResponse(r.retired), nil
}

// choiceFields are the fields by which the scheduler chooses workers to close.
var choiceFields = []string{"memory_ratio", "n", "key", "minimum", "target", "attribute"}

// retireNames reads the names of the workers. When the caller gives none, the scheduler
// chooses.
func retireNames(c *request.Call) ([]string, error) {
	if c.Has("workers") && c.Has("names") {
		return nil, message.PythonError("TypeError", "retire_workers: workers and names are mutually exclusive; give one of them")
	}
	others := c.Others("op", "reply", "close", "serializers", "workers", "names", "close_workers", "remove", "stimulus_id", "timeout", "report")
	for _, name := range others {
		if !slices.Contains(choiceFields, name) {
			return nil, message.PythonError("TypeError", "retire_workers got an unexpected keyword argument %q", name)
		}
	}
	if len(others) > 0 && (c.Has("workers") || c.Has("names")) {
		return nil, message.PythonError("TypeError", "retire_workers: %s and the names of workers are mutually exclusive; the former let the scheduler choose the workers",
			strings.Join(others, ", "))
	}
	for _, f := range []string{"workers", "names"} {
		if c.Has(f) {
			return c.Texts(f)
		}
	}
	return chooseWorkersToClose(c)
}

// retirement is one request to retire workers, and its result.
type retirement struct {
	names         []string
	timeout       time.Duration
	stimulus      string
	close, remove bool
	workerLeaves  bool                 // the worker asked for it and closes by itself
	byPool        bool                 // a pool asks, which tells people why workers stay, and has time as long as results are copied
	beforeEnd     func(names []string) // gets the names of the workers that are about to end; nil when nobody needs them

	workers       []*loop.Worker
	retired, kept message.OrderedMap // by address: the identity of the worker, or the reason why it stays
}

// retire runs all retirements of r at the same time and waits for them. After an error all workers
// stay.
func (w *Workers) retire(c *request.Call, r *retirement) (err error) {
	r.retired, r.kept = message.OrderedMap{}, message.OrderedMap{}
	if r.workerLeaves && w.SkipRetirement.Load() {
		return nil
	}
	defer func() {
		if err != nil && !r.workerLeaves {
			r.resumeRetired(c.Loop)
		}
	}()
	ends, err := c.Loop.RunOperations(c.Ctx, func() (events []func(int64) state.Event) {
		r.workers = c.Loop.FindWorkers(r.names)
		for _, w := range r.workers {
			events = append(events, func(id int64) state.Event {
				return state.Retire{ID: id, Address: w.Address, Timeout: r.timeout, Leaves: r.workerLeaves, WhileCopying: r.byPool, StimulusID: r.stimulus}
			})
		}
		return events
	})
	if err != nil || len(ends) == 0 {
		return err
	}
	if r.remove && !r.close {
		r.awaitRetiring(c)
	}
	err = c.Change(func(l *loop.Loop) { r.finish(l, ends) })
	if err == nil && r.close {
		r.awaitEnd(c.Ctx)
	}
	return err
}

// resumeRetired lets workers work again that had retired before the others of their request, which
// has failed.
func (r *retirement) resumeRetired(l *loop.Loop) {
	workers := r.workers
	l.Post(func() {
		for _, w := range workers {
			l.Apply(state.ResumeRetired{Address: w.Address, StimulusID: r.stimulus})
		}
	})
}

// awaitEnd waits until Dask's workers have ended. They talk to their nanny then, and hang when a
// cluster manager, which got the answer, has ended that.
func (r *retirement) awaitEnd(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	for _, w := range r.workers {
		if !w.GDask && slices.ContainsFunc(r.retired, func(e message.Entry) bool { return e.Name == w.Address }) {
			select {
			case <-w.Ended:
			case <-ctx.Done():
			}
		}
	}
}

// awaitRetiring waits until Dask's workers know that they retire. A cluster manager ends them as
// soon as it has the answer, and to a worker that is ending already the news would be an error.
func (r *retirement) awaitRetiring(c *request.Call) {
	ctx, cancel := context.WithTimeout(c.Ctx, retiringTimeout)
	defer cancel()
	for ctx.Err() == nil {
		var changed <-chan struct{}
		unaware := false
		err := c.Loop.Read(ctx, func() {
			changed = c.Loop.WorkersChanged.Next()
			unaware = slices.ContainsFunc(r.workers, func(w *loop.Worker) bool { return !w.GDask && !w.Removed && !strings.HasPrefix(w.Reported, "clos") })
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
	retiringTimeout = 2 * time.Second // of awaitRetiring
	endTimeout      = 5 * time.Second // of awaitEnd
)

// finish removes the workers that could retire and records events.
func (r *retirement) finish(l *loop.Loop, ends []state.OperationResult) {
	if r.beforeEnd != nil {
		var names []string
		for i, w := range r.workers {
			if ends[i].Status == state.OperationOK {
				names = append(names, w.Name)
			}
		}
		r.beforeEnd(names)
	}
	for i, w := range r.workers {
		r.finishWorker(l, w, ends[i])
	}
	r.recordEvents(l)
}

// finishWorker handles the result for one worker.
func (r *retirement) finishWorker(l *loop.Loop, w *loop.Worker, d state.OperationResult) {
	if d.Status != state.OperationOK && d.Status != state.OperationWorkerGone {
		level := hclog.Warn
		if r.byPool {
			level = hclog.Debug
		}
		l.Log.Log(level, "worker could not retire", "address", w.Address, "name", w.Name, "reason", d.Reason)
		r.kept = append(r.kept, message.Entry{w.Address, d.Reason})
		return
	}
	if back := l.Workers[w.Address]; w.Removed && back != nil && d.Status == state.OperationOK {
		w = back // the worker has reconnected in the meantime and is retired all the same
	}
	r.retired = append(r.retired, message.Entry{w.Address, w.Identity()})
	l.CloseWorker(w, r.close, r.remove)
}

// recordEvents records events about the result.
func (r *retirement) recordEvents(l *loop.Loop) {
	gone, kept := addressesIn(r.retired), addressesIn(r.kept)
	stimulus := message.Entry{"stimulus_id", r.stimulus}
	l.RecordFields("all", message.OrderedMap{{"action", "retire-workers"}, stimulus, {"retired", gone}, {"could-not-retire", kept}})
	for _, a := range gone {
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

// Retire closes workers, given by address or name, after they have finished their tasks and handed
// over data that only they hold. A worker stays when that is impossible, or when no data has moved
// within the timeout; kept has the reasons by the names of the workers.
func (w *Workers) Retire(c *request.Call, workers []string, timeout time.Duration) (kept map[string]string, err error) {
	names := append([]string{}, workers...) // not nil, which would mean all workers
	r := retirement{names: names, timeout: timeout, stimulus: "retire-workers", byPool: true}
	if err := w.retire(c, &r); err != nil {
		return nil, err
	}
	kept = make(map[string]string, len(r.kept))
	for _, f := range r.kept {
		for _, w := range r.workers {
			if w.Address == f.Name {
				kept[w.Name], _ = f.Value.(string)
			}
		}
	}
	return kept, nil
}

// maxNamedWorkers is how many workers an event of the history names.
const maxNamedWorkers = 10

// recordWorkers tells the history what the caller does with some workers; nil names stand for all.
func recordWorkers(c *request.Call, t status.EventType, verb string, names []string) {
	found, err := request.Ask(c, func(l *loop.Loop) []*loop.Worker { return l.FindWorkers(names) })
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

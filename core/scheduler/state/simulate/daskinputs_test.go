package simulate

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// daskInputs emulates how a Dask worker handles inputs that it cannot fetch. Dask reports
// the input as failed instead of the dependent tasks, which wait until the scheduler has
// the input refetched or frees them. The emulation lets the worker's state machine fail
// those tasks, and reruns them when the input arrives.
type daskInputs struct {
	requests  int
	outOfStep map[string]bool                // peers whose next request will fail because the previous one did
	orders    map[wire.Key]*wire.ComputeTask // latest compute message for each task
	waiting   map[wire.Key]wire.Key          // tasks failed by the state machine, mapped to the input they are waiting for
}

func newDaskInputs() daskInputs {
	return daskInputs{outOfStep: map[string]bool{}, orders: map[wire.Key]*wire.ComputeTask{}, waiting: map[wire.Key]wire.Key{}}
}

// unreadInputError is the per-value error for a request that failed as a whole.
type unreadInputError struct {
	key    wire.Key
	reason string
}

const unreadInput = "unread input "

func (e unreadInputError) Error() string { return unreadInput + e.key.String() + ": " + e.reason }

// failTogether fails every value in a response that contains an unserializable value, as
// well as every value in the next response.
func (d *daskInputs) failTogether(g workerstate.Gather, a *response) {
	reason := ""
	if a.err != nil || a.busy {
		return
	}

	if d.outOfStep[g.Peer] {
		reason = "AssertionError({'op': 'get_data'})"
	} else if i := slices.IndexFunc(a.items, func(i workerstate.Item) bool { return i.Err != nil }); i >= 0 {
		reason = a.items[i].Err.Error()
	}

	d.outOfStep[g.Peer] = reason != "" && !d.outOfStep[g.Peer]
	if reason == "" {
		return
	}

	a.items = nil
	for _, k := range g.Keys {
		a.items = append(a.items, workerstate.Item{Key: k, Err: unreadInputError{k, reason}})
	}
}

// reportUnread reports the values that the state machine has given up on.
func (n *worker) reportUnread(items []workerstate.Item) {
	n.dask.requests++

	for _, i := range items {
		e, failed := errors.AsType[unreadInputError](i.Err)
		if t := n.machine.Task(i.Key); !failed || (t != nil && t.State != workerstate.Released) {
			continue
		}

		n.send(&wire.TaskErred{
			Key:           i.Key,
			RunID:         -1,
			ExceptionText: e.reason,
			StimulusID:    fmt.Sprint("gather-dep-failed-", n.dask.requests),
		}, false)
	}
}

// hold suppresses the report for a task that is waiting for an input. It returns false
// for all other reports.
func (d *daskInputs) hold(m wire.Msg) bool {
	e, ok := m.(*wire.TaskErred)
	if !ok || !strings.HasPrefix(e.ExceptionText, unreadInput) {
		return false
	}
	if e.RunID < 0 { // already covered by reportUnread
		return true
	}

	name, _, _ := strings.Cut(strings.TrimPrefix(e.ExceptionText, unreadInput), ": ")
	d.waiting[e.Key] = wire.StrKey(name)
	return true
}

// readForDask intercepts scheduler messages about waiting tasks. It returns false if the
// message must not be passed to the state machine.
func (n *worker) readForDask(m wire.Msg) bool {
	d := &n.dask
	switch m := m.(type) {
	case *wire.ComputeTask:
		d.orders[m.Key] = m
		delete(d.waiting, m.Key)
	case *wire.FreeKeys:
		for _, k := range m.Keys {
			delete(d.waiting, k)
		}
	case *wire.StealRequest:
		if _, waits := d.waiting[m.Key]; waits {
			delete(d.waiting, m.Key)
			n.apply(&wire.FreeKeys{Keys: []wire.Key{m.Key}})
			n.send(&wire.StealResponse{Key: m.Key, State: "waiting", StimulusID: m.StimulusID}, false)
			return false
		}
	}

	return true
}

// runWaiting runs the waiting tasks whose input has arrived.
func (n *worker) runWaiting() {
	for _, k := range slices.Sorted(maps.Keys(n.dask.waiting)) {
		if t := n.machine.Task(n.dask.waiting[k]); t != nil && t.State == workerstate.Memory {
			delete(n.dask.waiting, k)
			n.apply(n.dask.orders[k])
		}
	}
}

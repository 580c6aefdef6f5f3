package simulate

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/wire"
)

// An acknowledged batch must settle with the outcomes that its commands had. A worker forgets an
// outcome once it is confirmed, so a confirmed success must never run again, even after a crash.

const commandRuntime = "command"

// batchModel is what the oracle knows about a batch.
type batchModel struct {
	name         string
	id           string // a rerun has the same name and its own model
	number       int64
	removed      bool // by a rerun or deletion, unless a crash undid that
	savedItems   int  // acknowledged
	acknowledged bool
	items        []itemModel // by index minus 1

	limits        []int // of each revision of its options
	revision      int   // the latest that was acknowledged
	cancels       int
	undoneCancels int // by an acknowledged retry
}

type itemModel struct {
	fails     bool
	kills     bool // its worker
	endless   bool // it outlasts every job
	runs      int  // since the last retry
	disputed  bool // a worker was given up with it, so a success may come too late to count
	crowded   bool // it ran next to a task that exhausted the memory, which simulated workers do not prevent
	succeeded bool // on some worker
	confirmed bool // the scheduler has confirmed the success
}

func isBatchKey(k wire.Key) bool { return strings.Contains(string(k), "batch_") }

// orCommandResult returns data, or the model's stand-in for the nil result of a command.
func (w *World) orCommandResult(k wire.Key, data any) any {
	if data == nil && isBatchKey(k) {
		return w.oracle.model(k).value
	}
	return data
}

func (w *World) batchOf(t wire.BatchTask) *batchModel {
	return w.batches[slices.IndexFunc(w.batches, func(b *batchModel) bool { return b.id == t.ID })]
}

func (w *World) itemOf(t wire.BatchTask) *itemModel { return &w.batchOf(t).items[t.Index-1] }

func (w *World) planBatches() {
	if !w.scenario.batches {
		return
	}
	for range 1 + w.Graphs/4 {
		w.scheduler.after(w.between(0, w.Span), w.submitBatch)
	}
}

func (w *World) submitBatch() {
	b := &batchModel{name: fmt.Sprint("batch_", len(w.batches)), items: make([]itemModel, 1+w.rng.IntN(w.Tasks))}
	b.id = b.name
	w.batches = append(w.batches, b)
	if w.scenario.harmlessOutages {
		w.submitItems(b)
		return
	}

	for i := range b.items {
		b.items[i].fails = w.chance(10)
	}

	b.items[0].kills = w.chance(5)
	b.items[0].endless = w.chance(3)

	for range w.rng.IntN(6) {
		w.scheduler.after(w.between(0, time.Second), func() { w.disturbBatch(b) })
	}

	w.submitItems(b)
}

// outcome returns the outcome of a finished command.
func (r *taskRun) outcome(interrupted bool) *wire.Outcome {
	w := r.executor.worker.world
	w.stats.Commands++

	o := &wire.Outcome{Task: r.item.Task, Start: r.since.Seconds(), Stop: w.now.Seconds(), Interrupted: interrupted}
	item := w.itemOf(o.Task)
	if interrupted || item.fails {
		o.Status = "exit code 1"
		o.ExitCode = 1
	} else {
		item.succeeded = true
	}
	return o
}

// checkBatchMessage verifies a message that the scheduler sends to n.
func (w *World) checkBatchMessage(n *worker, m wire.Msg) {
	switch m := m.(type) {
	case *wire.OutcomesSaved:
		for _, o := range n.machine.UnsavedOutcomes() {
			if o.Status == "" && slices.Contains(m.Numbers, o.Number) {
				// After two retries during an outage, the scheduler cannot tell that no other attempt ran.
				tooOld := w.stats.Crashes > 0 && w.batchOf(o.Task).cancels > 1
				item := w.itemOf(o.Task)
				item.confirmed = item.confirmed || (!item.disputed && !tooOld)
			}
		}
	case *wire.ComputeTask:
		if m.Item != nil && w.itemOf(m.Item.Task).confirmed {
			w.fail(m.Key, "%v is to run again after its success was confirmed", m.Key)
		}
		if m.Item != nil && revisionOf(m) < w.batchOf(m.Item.Task).revision {
			w.fail(m.Key, "%v is assigned with limits that have been replaced", m.Key)
		}
	}
}

// checkBatches compares the settled batches with what their commands did.
func (w *World) checkBatches() {
	for _, b := range w.batches {
		if !w.isCurrent(b) {
			if b.acknowledged && !b.removed {
				w.fail("", "%s was acknowledged, but is lost", b.id)
			}
			continue
		}

		page, _, err := w.scheduler.session.Batches().Tasks(nil, batch.TasksRequest{Batch: b.name})
		if err != nil || len(page.Tasks) < b.savedItems {
			w.fail("", "%s has %d of %d tasks: %v", b.id, len(page.Tasks), b.savedItems, err)
		}

		for _, t := range page.Tasks {
			item := b.items[t.Index-1]
			if !w.explainsState(b, item, t) {
				w.fail("", "task %d of %s is %s (%s), but the oracle has %+v", t.Index, b.name, t.State, t.Detail, item)
			}
		}
	}

	for _, n := range w.workers {
		if unsaved := n.machine.UnsavedOutcomes(); !n.dead && len(unsaved) > 0 {
			w.fail("", "%s keeps %d outcomes that were never confirmed", n.name, len(unsaved))
		}
	}
}

func (w *World) explainsState(b *batchModel, item itemModel, t batch.Task) bool {
	switch t.State {
	case batch.Done:
		return item.succeeded
	case batch.Failed:
		killed := strings.HasPrefix(t.Detail, "KilledWorker: ")
		blamed := item.crowded && strings.Contains(t.Detail, "memory limit")
		return !item.confirmed && (item.fails || item.kills || item.endless || killed || blamed)
	case batch.Cancelled:
		return !item.confirmed && (w.restarted || b.cancels > b.undoneCancels)
	}
	return false
}

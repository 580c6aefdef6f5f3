package simulate

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	workerstate "github.com/gdask/gdask/sdk/worker/state"
)

// Runs of an item never overlap, and a batch's runs stay within its limit. The exception is a run on
// a worker that the scheduler has given up, since nothing can tell whether that worker is alive.

// maxRepeats bounds the runs of an item per request: 3 tries of up to 20 lost workers each, and
// some runs whose start the scheduler never heard of.
const maxRepeats = 3*20 + 15

// beginCommand checks and starts a run of a batch's task.
func (r *taskRun) beginCommand() {
	n := r.executor.worker
	w := n.world
	item := w.itemOf(r.item.Task)

	item.runs++
	r.checkRepetition(item.runs)
	if item.runs > maxRepeats {
		w.fail(r.model.key, "%v is the item's run number %d", r.model.key, item.runs)
	}

	if n.givenUp {
		n.giveUp()
	} else {
		r.checkNeighbors()
	}

	switch {
	case item.endless:
		r.after(500*time.Millisecond, func() { n.preempt(failure.TimeLimit) })
	case item.kills && w.scenario.outOfMemory:
		r.after(r.model.program.duration, r.runOutOfMemory)
	case item.kills:
		r.after(r.model.program.duration, r.killWorker)
	default:
		r.after(r.model.program.duration, r.succeed)
	}
}

func (r *taskRun) checkNeighbors() {
	w := r.executor.worker.world
	task := r.item.Task
	running := 0

	for _, n := range w.workers {
		for _, other := range n.executor.running {
			if n.dead || other.givenUp || other.item == nil || other.item.Task.Batch != task.Batch {
				continue
			}

			if other.item.Task.ID == task.ID {
				running++
			}
			if other != r && other.item.Task.Index == task.Index {
				w.fail(r.model.key, "%v starts while %s still runs %v", r.model.key, n.name, other.model.key)
			}
		}
	}

	limits := w.batchOf(task).limits[r.revision:]
	if !slices.Contains(limits, 0) && running > slices.Max(limits) {
		w.fail(r.model.key, "%v is one of %d runs, but the limits were %v", r.model.key, running, limits)
	}
}

// giveUp records that the scheduler no longer expects to hear from n.
func (n *worker) giveUp() {
	n.givenUp = true
	if n.dead {
		return
	}

	for _, r := range n.executor.running {
		if r.item != nil {
			r.givenUp = true
			n.world.itemOf(r.item.Task).disputed = true
		}
	}
	for _, o := range n.machine.UnsavedOutcomes() {
		n.world.itemOf(o.Task).disputed = true
	}
}

// giveUpUnsavedWorkers gives up the workers that the next scheduler will not know of.
func (s *scheduler) giveUpUnsavedWorkers() {
	for _, n := range s.world.workers {
		if _, saved := record.Workers.Get(&s.journal.synced, n.address); !saved {
			n.giveUp()
		}
	}
}

// preempt ends the worker's job as Slurm does, and starts another.
func (n *worker) preempt(reason string) {
	if n.status == "closing" {
		return
	}

	w := n.world
	n.setStatus("closing")
	for _, r := range n.executor.running {
		if r.item != nil {
			r.after(w.between(0, 100*time.Millisecond), func() { r.finish(&workerstate.Done{Reschedule: true}) })
		}
	}

	w.after(w.between(0, 100*time.Millisecond), func() {
		n.kill(false)
		w.scheduler.process.pass(func() { w.scheduler.apply(state.WorkerExit{Address: n.address, Reason: reason}) })
		w.startWorker(w.between(0, 100*time.Millisecond))
	})
}

package simulate

import (
	"fmt"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// newOptions returns the next revision of a batch's options. The time limit holds its number.
func (w *World) newOptions(b *batchModel) batch.Options {
	o := batch.Options{
		Retries:   w.rng.IntN(3),
		Limit:     w.rng.IntN(3) * (1 + len(b.items)/8),
		TimeLimit: time.Hour + time.Duration(len(b.limits))*time.Second,
	}
	b.limits = append(b.limits, o.Limit)
	return o
}

func revisionOf(m *wire.ComputeTask) int { return int(m.Timeout - time.Hour.Seconds()) }

// disturbBatch does what a user or a cluster might do to a running batch.
func (w *World) disturbBatch(b *batchModel) {
	if !b.acknowledged || w.faultsStopped || !w.isCurrent(b) {
		return
	}

	switch w.rng.IntN(7) {
	case 0:
		n := w.workers[w.rng.IntN(len(w.workers))]
		n.post(func() { n.preempt(failure.Preempted) })
	case 1:
		w.retryBatch(b)
	case 2:
		b.items = append(b.items, make([]itemModel, w.rng.IntN(4))...)
		w.submitItems(b)
	case 3:
		w.cancelBatch(b)
		w.scheduler.after(w.between(0, 600*time.Millisecond), func() { w.removeBatch(b) })
	default:
		w.cancelBatch(b)
		w.scheduler.after(w.between(0, 200*time.Millisecond), func() { w.retryBatch(b) })
	}

	if w.Faults > 0 && w.chance(20) {
		w.scheduler.planCrash()
	}
}

// isCurrent reports whether the scheduler has b under its name.
func (w *World) isCurrent(b *batchModel) bool {
	found, err := w.scheduler.session.Batches().List(nil, []string{b.name})
	return err == nil && found[0].ID == b.id
}

// submitItems creates a batch, or extends it.
func (w *World) submitItems(b *batchModel) {
	count := len(b.items)
	request := &batch.SubmitRequest{
		ID:      b.id,
		Name:    b.name,
		Runtime: commandRuntime,
		Spec:    msgp.AppendMapHeader(nil, 0),
		Items:   batch.Items{Ranges: []batch.Range{{First: 1, Step: 1, Count: count}}},
		Options: w.newOptions(b),
		ByItem:  true,
	}
	if b.acknowledged {
		request.ID = fmt.Sprint(b.id, "+", len(b.limits))
	}

	s := w.scheduler
	s.do("submit "+b.name, func() {
		submitted := must(s.session.Batches().Submit(w.clock(), request, must(batch.ListItems(request.Items))))
		b.number = submitted.Batch.Number
		s.session.StartBatch(b.number)
		s.session.AfterBatchesSync(func() {
			b.acknowledged = true
			b.savedItems = count
		})
	})
}

// cancelBatch cancels all tasks, or the first few.
func (w *World) cancelBatch(b *batchModel) {
	b.cancels++

	s := w.scheduler
	s.do("cancel "+b.name, func() {
		if w.chance(60) {
			must(s.session.Batches().Cancel(w.clock(), []string{b.name}))
			return
		}

		tasks := []batch.Span{{First: 1, Last: 1 + w.rng.IntN(b.savedItems)}}
		must(s.session.Batches().CancelTasks(w.clock(), batch.CancelTasksRequest{Batch: b.name, Tasks: tasks}))
	})
}

// removeBatch deletes a batch or starts it over. The scheduler refuses both until it has finished.
func (w *World) removeBatch(b *batchModel) {
	if !w.isCurrent(b) {
		return
	}

	s := w.scheduler
	if w.chance(30) {
		s.do("delete "+b.name, func() { b.removed = s.session.Batches().Delete([]int64{b.number}) == nil })
		return
	}

	next := &batchModel{name: b.name, id: fmt.Sprint("rerun_", len(w.batches)), items: make([]itemModel, len(b.items))}
	options := w.newOptions(next)
	w.batches = append(w.batches, next)

	s.do("rerun "+b.name, func() {
		_, err := s.session.Batches().Retry(w.clock(), batch.RetryRequest{Batch: b.name, Options: &options, RerunID: next.id})
		if err == nil {
			b.removed = true
			s.session.StartBatch(b.number)
			s.session.AfterBatchesSync(func() { next.acknowledged = true })
		}
	})
}

func (w *World) retryBatch(b *batchModel) {
	if !w.isCurrent(b) {
		return
	}

	revision := len(b.limits)
	options := w.newOptions(b)
	cancels := b.cancels
	for i := range b.items {
		b.items[i].runs = 0
	}

	s := w.scheduler
	s.do("retry "+b.name, func() {
		retried := must(s.session.Batches().Retry(w.clock(), batch.RetryRequest{Batch: b.name, Options: &options}))
		s.session.StartBatch(retried.Batch.Number)
		s.session.AfterBatchesSync(func() {
			b.revision = revision
			b.undoneCancels = cancels
		})
	})
}

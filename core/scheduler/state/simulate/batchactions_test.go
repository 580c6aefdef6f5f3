package simulate

import (
	"time"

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
	if !b.acknowledged || w.faultsStopped {
		return
	}

	switch w.rng.IntN(4) {
	case 0:
		n := w.workers[w.rng.IntN(len(w.workers))]
		n.post(func() { n.preempt(failure.Preempted) })
	case 1:
		w.retryBatch(b)
	default:
		w.cancelBatch(b)
		w.after(w.between(0, 200*time.Millisecond), func() { w.retryBatch(b) })
	}

	if w.Faults > 0 && w.chance(20) {
		w.scheduler.planCrash()
	}
}

func (w *World) cancelBatch(b *batchModel) {
	b.cancels++

	s := w.scheduler
	s.do("cancel "+b.name, func() { must(s.session.Batches().Cancel(w.clock(), []string{b.name})) })
}

func (w *World) retryBatch(b *batchModel) {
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

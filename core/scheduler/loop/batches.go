package loop

import (
	"context"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// batches connects the batch machine to the scheduler's state machine and to its store.
type batches struct {
	// Batches and BatchStore are nil until the first batch is submitted or recovered.
	Batches        *batch.Machine
	BatchStore     *store.Store
	BatchesSettled wait.Notifier // signaled when a batch settles
	RefusesBatches bool          // the scheduler is shutting down

	batchMessages []wire.Msg           // from the state machine, not handled yet
	unconfirmed   map[*Worker][]uint64 // outcomes that are not in the store yet
	batchWaiters  []func()
	nextExpiry    time.Time
}

// reportOutcome passes the outcome of a batch's task, if any, to the batch machine.
func (l *Loop) reportOutcome(w *Worker, o *wire.Outcome) {
	if o == nil {
		return
	}
	if l.Batches == nil {
		l.SendToWorker(w, &wire.OutcomesSaved{Numbers: []uint64{o.Number}})
		return
	}
	l.Batches.Report(l.now, w.Name, o)
	if l.unconfirmed == nil {
		l.unconfirmed = map[*Worker][]uint64{}
	}
	l.unconfirmed[w] = append(l.unconfirmed[w], o.Number)
}

// adoptBatchTasks takes over what a worker did for batches while it had no scheduler. It must
// precede the worker's registration with the state machine.
func (l *Loop) adoptBatchTasks(w *Worker, running []wire.RunningTask) {
	for _, o := range w.Registration.Outcomes {
		l.reportOutcome(w, o)
	}
	if w.Registration.Outcomes = nil; l.Batches == nil {
		return
	}
	l.saveBatches()
	if l.Machine.Recovering() {
		for _, e := range l.Batches.Adopt(running) {
			l.Apply(e)
		}
	}
}

// runBatches exchanges the changes of the current turn between the two machines.
func (l *Loop) runBatches() {
	for again := l.Batches != nil; again; again = len(l.batchMessages) > 0 {
		for _, m := range l.batchMessages {
			l.Batches.Notify(l.now, m)
		}
		l.batchMessages = nil
		l.saveBatches()
		if !l.RefusesBatches && !l.BatchStore.Behind() {
			beforeRecover := l.Journal == nil && !l.options.DisableJournal
			for _, e := range l.Batches.Start(l.Machine.Threads(), beforeRecover || l.Machine.Recovering()) {
				l.Apply(e)
			}
		}
		l.Flush()
	}
}

// saveBatches carries out the batch machine's output.
func (l *Loop) saveBatches() {
	out := l.Batches.Drain()
	for _, r := range out.Release {
		if r.Last {
			l.Apply(state.RemoveClient{ID: r.Client})
		} else {
			l.Apply(state.ClientReleasesKeys{Client: r.Client, Keys: r.Keys})
		}
	}
	if out.Settled {
		l.BatchesSettled.Notify()
	}
	outcomes, waiters := l.unconfirmed, l.batchWaiters
	if len(out.Records)+len(outcomes)+len(waiters) == 0 {
		return
	}
	l.unconfirmed, l.batchWaiters = nil, nil
	l.BatchStore.Save(out, len(waiters) > 0, func() {
		l.Post(func() {
			for w, numbers := range outcomes {
				l.SendToWorker(w, &wire.OutcomesSaved{Numbers: numbers})
			}
			for _, fn := range waiters {
				fn()
			}
		})
	})
}

// AfterBatchesSync runs fn on the loop once all changes to batches so far are on disk.
func (l *Loop) AfterBatchesSync(fn func()) { l.batchWaiters = append(l.batchWaiters, fn) }

// tickBatches records the running attempts, and deletes old batches from time to time.
func (l *Loop) tickBatches() {
	if l.Batches == nil {
		return
	}
	if l.Batches.NoteRuns(l.now, l.Machine.BatchRuns()); l.now.After(l.nextExpiry) {
		l.Batches.Expire(l.now)
		l.nextExpiry = l.now.Add(10 * time.Minute)
	}
}

// CancelBatches cancels the batches of a scheduler that is shutting down for good. It must not
// be called on the loop.
func (l *Loop) CancelBatches(ctx context.Context) {
	_ = l.Do(ctx, func() { // if the loop has stopped, the next scheduler continues them
		if l.RefusesBatches = true; l.Batches != nil {
			l.Batches.CancelAll(l.now, "the cluster was shut down")
			l.saveBatches()
		}
	})
}

// BatchOverview returns the batches for the cluster's status.
func (l *Loop) BatchOverview() []status.Batch {
	if l.Batches == nil {
		return []status.Batch{}
	}
	return l.Batches.Overview(l.Machine, 20)
}

// BatchCounts returns the tasks of batches that the state machine does not hold, by task prefix.
func (l *Loop) BatchCounts() map[string]batch.Counts {
	if l.Batches == nil {
		return nil
	}
	return l.Batches.Counts()
}

func (l *Loop) hasBatchBacklog() bool {
	for _, c := range l.BatchCounts() {
		if c.Queued+c.Waiting > 0 {
			return true
		}
	}
	return false
}

// BatchProblems returns the problems with batches that the state machine does not know of.
func (l *Loop) BatchProblems() (problems []status.Reason) {
	if l.Batches == nil {
		return nil
	}
	if p := l.BatchStore.Problem(); p != "" {
		problems = append(problems, status.NewReason("batch-directory", status.Problem, "batches are not being saved: %v", p).
			WithAdvice("Do not restart the scheduler until this is resolved, or finished commands run again."))
	}
	return append(problems, l.Batches.Problems()...)
}

// ExplainBatch explains the batch or the batch's task that k refers to. It returns nil if there is none.
func (l *Loop) ExplainBatch(k wire.Key) []string {
	if l.Batches == nil {
		return nil
	}
	return l.Batches.Explain(l.Machine, k)
}

// Explain explains a task, a task prefix or a batch.
func (l *Loop) Explain(k wire.Key) []string {
	if lines := l.ExplainBatch(k); lines != nil {
		return lines
	}
	return l.Machine.Explain(k)
}

func (l *Loop) hasUnfinishedBatches() bool { return l.Batches != nil && !l.Batches.Settled(nil) }

// Now returns the time at which the loop's current turn began.
func (l *Loop) Now() time.Time { return l.now }

package loop

import (
	"context"
	"errors"

	"github.com/gdask/gdask/core/scheduler/journal"
)

// errUnsaved differs from ErrClosed, because the change may be in the journal after all, and repeating
// the request would then apply it twice.
var errUnsaved = errors.New("scheduler: shut down after a panic, so the request may not have been saved; " +
	"check its effect once the scheduler has restarted")

// Journal returns the scheduler's journal, or nil if it has none.
func (l *Loop) Journal() *journal.Journal { return l.journal }

// Sync waits until all changes made so far are in the journal. The wait is bounded, since
// the journal gives up on a slow disk. It fails if the loop has panicked, which discards the
// records of its last turn. It must not be called on the loop.
func (l *Loop) Sync() error {
	if l.journal == nil {
		return nil
	}

	synced := make(chan struct{})
	notify := func() { close(synced) }
	err := l.Do(context.Background(), func() { l.syncWaiters = append(l.syncWaiters, notify) })
	queued := err == nil

	select {
	case <-synced:
		return nil
	case <-l.done:
	}
	if l.panicked != nil {
		return errUnsaved
	}

	// The loop committed its last turn before it exited.
	if !queued {
		l.journal.AfterSync(true, notify)
	}
	<-synced
	return nil
}

// commit hands the current turn's records to the journal.
func (l *Loop) commit() {
	records, afterSync := l.session.Commit()
	if l.journal == nil {
		return
	}

	counts := l.Machine().Counts()
	l.journal.SetTasks(counts.Total())
	if len(records) > 0 {
		l.journal.Append(records)
	}

	for _, fn := range afterSync {
		l.journal.AfterSync(l.syncsNow, func() { l.Post(fn) })
	}
	l.syncsNow = false

	for _, notify := range l.syncWaiters {
		l.journal.AfterSync(true, notify) // urgent, since a caller is blocked
	}
	clear(l.syncWaiters)
	l.syncWaiters = l.syncWaiters[:0]
}

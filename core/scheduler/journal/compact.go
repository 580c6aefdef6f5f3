package journal

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

const (
	// Logs are compacted once they exceed compactionSize and twice the snapshot, or there
	// are more than maxFiles.
	compactionSize = 32 << 20
	maxFiles       = 8

	// Files of up to bytesPerTask for each of the scheduler's tasks are mostly needed. A
	// compaction would gain little, and load a second copy of those tasks.
	bytesPerTask = 1 << 10

	// A large snapshot may become obsolete through a few small records. So a large journal
	// is also compacted after any release, but only for a small share of the time.
	minCompactionInterval    = 10 * time.Second
	compactionIntervalFactor = 50

	compactionRetryDelay = 30 * time.Second
)

// compactor decides when the writer's files are folded into a snapshot.
type compactor struct {
	compaction *compaction // nil unless one is running
	released   bool        // the state may have shrunk since the last compaction began
	nextByTime time.Time
	notBefore  time.Time // zero unless the last compaction failed
}

type compaction struct {
	*job
	cancel    context.CancelFunc
	startTime time.Time
	snapshot  file // the result
}

// close closes the result of a compaction that has finished, or does nothing if c is nil.
func (c *compaction) close() {
	if c != nil {
		closeAll([]file{c.snapshot})
	}
}

// Compact rewrites the files, so that they no longer hold what the synced records have deleted.
func (j *Journal) Compact(ctx context.Context) error {
	reply := make(chan *compaction, 1)
	select {
	case j.compactNow <- reply:
	case <-j.done:
		return errors.New("the journal is closed")
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	c := <-reply // the writer gives up on a disk that hangs
	if c == nil {
		if problem := j.Status().Problem; problem != "" {
			return errors.New(problem)
		}
		return nil
	}

	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func releases(r record.Record) bool {
	switch r.(type) {
	case *record.Release, *record.Delete:
		return true
	}
	return false
}

func (w *writer) isCompactionDue() bool {
	total := totalSize(w.files)
	snapshot := int64(0)
	if w.files[0].kind == snapshotFile {
		snapshot = w.files[0].size
	}

	now := time.Now()
	if w.compaction != nil || now.Before(w.notBefore) {
		return false
	}
	if w.suspect || len(w.files) > maxFiles {
		return true
	}

	if total <= bytesPerTask*w.journal.tasks.Load() {
		return false
	}

	logsAreLarge := total-snapshot > max(compactionSize, 2*snapshot)
	mayShrink := total > compactionSize && w.released && now.After(w.nextByTime)
	return logsAreLarge || mayShrink
}

func (w *writer) compactIfDue() {
	if !w.isCompactionDue() {
		return
	}

	if !w.disk.unused && w.notBefore.IsZero() { // failed attempts must not pile up logs
		if err := w.do(func() error { return w.disk.rotate(w.ctx) }); err != nil {
			w.beginOutage(err)
			return
		}
	}

	w.suspect = false
	w.released = false

	// Compact all files but the last, which is still being written.
	n := len(w.files) - 1
	if n == 0 || w.files[n-1].kind == snapshotFile {
		return
	}

	files := w.files[:n]
	number := w.files[n].number
	ctx, cancel := context.WithCancel(w.ctx)
	c := &compaction{cancel: cancel, startTime: time.Now()}
	c.job = w.spawn(func() error {
		defer cancel()

		var progress atomic.Int64 // not the disk's, so that it cannot hide a sync that hangs
		state, err := fold(ctx, &progress, files)
		if err != nil {
			return err
		}

		c.snapshot, err = w.disk.writeSnapshot(ctx, &progress, number, state.Records())
		if err != nil {
			return err
		}
		w.disk.removeBefore(number)
		return nil
	})

	w.compaction = c
}

func (w *writer) finishCompaction() {
	c := w.compaction
	w.compaction = nil

	switch {
	case errors.Is(c.err, errCorrupt): // the next scheduler could not start
		w.beginOutage(c.err)
	case c.err != nil:
		if w.notBefore.IsZero() {
			w.log.Warn("could not compact the journal; will try again",
				"directory", w.journal.Status().Directory, "error", c.err)
		}
		w.notBefore = time.Now().Add(compactionRetryDelay)
		w.released = true
	default:
		w.notBefore = time.Time{}
		delay := max(minCompactionInterval, compactionIntervalFactor*time.Since(c.startTime))
		w.nextByTime = time.Now().Add(delay)

		replaced := w.disk.adopt(c.snapshot)
		w.recordFiles()
		w.spawn(func() error { // freeing their blocks takes time
			closeAll(replaced)
			return nil
		})
	}
}

// abandonCompaction cancels and returns the running compaction, if any. The caller must
// close it once it has finished.
func (w *writer) abandonCompaction() *compaction {
	c := w.compaction
	w.compaction = nil
	if c != nil {
		c.cancel()
	}
	return c
}

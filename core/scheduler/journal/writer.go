package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

const (
	// The disk is given up on after stallTicks ticks without progress. Counting ticks
	// leaves out the time in which the whole process was suspended.
	tick       = 500 * time.Millisecond
	stallTicks = 8

	// maxBacklog limits the estimated memory of records that wait for the disk. Behind a write
	// that makes progress, it is checked every backlogTicks, so a burst of large graphs passes.
	maxBacklog   = 512 << 20
	backlogTicks = 60

	// maintenanceInterval is how often an idle journal checks whether it should be compacted.
	maintenanceInterval = 5 * time.Second

	// lossReportPeriod is how long a scheduler must run for a loss to count as reported.
	// If it crashes earlier, its clients may not have reconnected, and the next one reports it again.
	lossReportPeriod = time.Minute
)

var (
	errStalled     = fmt.Errorf("the disk did not respond for %s", stallTicks*tick)
	errBacklogFull = errors.New("the disk is too slow for the rate of changes")
)

// job is I/O on a goroutine of its own.
type job struct {
	done chan struct{}
	err  error
}

func (j *job) finished() bool {
	select {
	case <-j.done:
		return true
	default:
		return false
	}
}

// writer is the state of the goroutine that empties the journal's queue. It performs no
// I/O itself, and only touches the disk's fields while no job that uses them is running.
type writer struct {
	ctx     context.Context
	journal *Journal
	disk    *disk
	log     hclog.Logger

	files     []file // a copy of the disk's files after the last success
	jobs      []*job // that may still be running
	startTime time.Time
	used      bool // the journal has records, or is not new
	suspect   bool // a sync of the files may have failed, so they should be rewritten
	replaced  bool // another scheduler has taken over the directory
	outage    *outage
	compactor
}

func (w *writer) spawn(fn func() error) *job {
	j := &job{done: make(chan struct{})}
	w.jobs = append(slices.DeleteFunc(w.jobs, (*job).finished), j)
	go func() {
		defer close(j.done)
		j.err = fn()
	}()
	return j
}

// spawnLast is like spawn, but fn waits for all other jobs.
func (w *writer) spawnLast(fn func() error) *job {
	others := slices.Clone(w.jobs)
	return w.spawn(func() error {
		for _, j := range others {
			<-j.done
		}
		return fn()
	})
}

// await waits for a job, as long as the disk makes progress and keeps up.
func (w *writer) await(j *job) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()

	idleTicks := 0
	progress := w.disk.progress.Load()
	for ticks := 1; ; ticks++ {
		select {
		case <-j.done:
			return j.err
		case <-ticker.C:
		}

		if current := w.disk.progress.Load(); current != progress {
			idleTicks = 0
			progress = current
		} else {
			idleTicks++
			if idleTicks >= stallTicks && !j.finished() {
				return errStalled
			}
		}

		if ticks%backlogTicks == 0 && memoryOf(w.journal.queued()) > maxBacklog {
			return errBacklogFull
		}
	}
}

// do runs I/O that uses the disk's fields. After an error, it may still be running.
func (w *writer) do(fn func() error) error {
	err := w.await(w.spawn(fn))
	if err == nil {
		w.recordFiles()
	}
	return err
}

func (w *writer) recordFiles() {
	w.files = slices.Clone(w.disk.files)
	w.journal.updateStatus(func(s *Status) { s.Bytes = totalSize(w.files) })
}

func (w *writer) begin() {
	w.startTime = time.Now()
	w.compactor = compactor{nextByTime: w.startTime.Add(minCompactionInterval), released: true}
	w.recordFiles()
	if err := w.do(func() error { return w.disk.start(w.ctx) }); err != nil {
		w.beginOutage(err)
	}
}

// run saves records until the journal is closed or removed.
func (w *writer) run() error {
	maintenance := time.NewTicker(maintenanceInterval)
	defer maintenance.Stop()

	for {
		if w.outage == nil && !w.replaced {
			w.compactIfDue()
		}
		if w.replaced {
			return w.awaitClose()
		}

		var retry <-chan time.Time
		var finished <-chan struct{}
		var compactNow <-chan chan *compaction
		if o := w.outage; o != nil {
			retry = o.retry.C
			finished = o.finished()
		} else if w.compaction != nil {
			finished = w.compaction.done
		} else {
			compactNow = w.journal.compactNow
		}

		select {
		case <-w.journal.due.C:
		case <-w.journal.urgent:
		case reply := <-compactNow:
			w.suspect = true
			w.notBefore = time.Time{}
			w.compactIfDue()
			reply <- w.compaction
			continue
		case <-retry:
			w.retry()
			continue
		case <-finished:
			if w.outage != nil {
				w.continueOutage()
			} else {
				w.finishCompaction()
			}
			continue
		case <-maintenance.C:
			w.runMaintenance()
			continue
		}

		b, mode := w.journal.take()
		if mode != removing {
			w.save(b.records)
		}
		if w.replaced {
			w.journal.putBack(b.waiters)
			continue
		}
		w.journal.acknowledge(b)

		if mode != running {
			return w.shutdown(mode)
		}
	}
}

// save puts records on the disk, or else in memory.
func (w *writer) save(records []record.Record) {
	if len(records) == 0 {
		return
	}

	w.used = true

	if w.outage == nil {
		w.released = w.released || slices.ContainsFunc(records, releases)
		err := w.do(func() error { return w.disk.append(records) })
		if err == nil {
			return
		}
		w.beginOutage(err)
	}
	if !w.replaced {
		w.keep(records)
	}
}

// yieldIfReplaced stops saving for good if err says that another scheduler has the directory. Treating
// that as an outage would acknowledge changes from memory, so that both would deliver the same queue item.
func (w *writer) yieldIfReplaced(err error) bool {
	if !errors.Is(err, errReplaced) {
		return false
	}

	w.replaced = true
	if w.outage != nil {
		w.outage.cancel()
	}

	problem := w.replacedError().Error()
	w.journal.updateStatus(func(s *Status) { s.Problem = problem })
	w.log.Error(problem)
	close(w.journal.lost)
	return true
}

func (w *writer) replacedError() error {
	return fmt.Errorf("%w %s, so this one stops; run one scheduler at a time, or give each its own --journal-name",
		errReplaced, w.journal.Status().Directory)
}

// awaitClose keeps the callers of AfterSync waiting until the journal is closed, and then releases the files unchanged.
func (w *writer) awaitClose() error {
	for !w.journal.isClosing() {
		<-w.journal.urgent
	}

	c := w.abandonCompaction()
	_ = w.await(w.spawnLast(func() error { // a disk that hangs keeps the files open
		c.close()
		w.disk.release()
		return nil
	}))
	return w.replacedError()
}

func (w *writer) runMaintenance() {
	if w.outage != nil {
		return
	}

	err := w.do(func() error {
		if time.Since(w.startTime) >= lossReportPeriod {
			w.disk.removeOldMarkers()
		}
		return w.disk.checkInPlace()
	})
	if err != nil {
		w.beginOutage(err)
	}
}

// shutdown closes or deletes the journal.
func (w *writer) shutdown(mode closeMode) error {
	directory := w.journal.Status().Directory

	// A journal without records is deleted too, since no peer depends on its epoch.
	remove := mode == removing || !w.used

	var unsaved error
	if o := w.outage; o != nil {
		if !remove {
			unsaved = w.finalAttempt()
		}
		o.cancel()
	}
	if w.replaced {
		return w.awaitClose()
	}

	c := w.abandonCompaction()
	finish := !w.startTime.IsZero() && unsaved == nil
	last := w.spawnLast(func() error {
		defer w.disk.release()

		c.close()

		if remove {
			closeAll(w.disk.files)
			w.disk.files = nil
			return w.disk.fs.Destroy()
		}
		if finish {
			return w.disk.finish()
		}
		return nil
	})
	err := w.await(last)

	switch {
	case unsaved != nil:
		return fmt.Errorf("%w in %s: %w", ErrNotSaved, directory, unsaved)
	case err != nil && mode == removing:
		return fmt.Errorf("delete the journal in %s: %w", directory, err)
	case err != nil && !remove:
		w.log.Warn("the state is saved, but the journal could not be closed", "directory", directory, "error", err)
	}

	return nil
}

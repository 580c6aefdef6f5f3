package journal

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/sdk/helper/retry"
)

const (
	markerTimeout = time.Second
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 5 * time.Second
)

// outageBackoff is the minimum delay between attempts to write the journal again.
var outageBackoff = retry.Policy{Initial: minRetryDelay, Max: maxRetryDelay}

// outage is a period in which records are kept in memory. It ends when a snapshot of them
// has been written. Its jobs run in this order, and start over after a pause if one fails:
// read the files (only once), create an empty log, write the snapshot.
type outage struct {
	marker marker
	cause  error // the latest
	ctx    context.Context
	cancel context.CancelFunc

	state *record.State // nil until the files have been read

	// backlog holds the records that the running job does not know: those that are not in
	// the files that it reads, or in the snapshot that it writes.
	backlog       []record.Record
	backlogSize   int64
	collecting    bool
	unrecoverable bool // records were dropped, so nothing can be saved anymore

	job       *job
	onSuccess func() error // called on the writer's goroutine if job succeeds
	startTime time.Time    // of the current attempt
	retry     *time.Timer
	failures  int
}

func (o *outage) finished() <-chan struct{} {
	if o.job == nil {
		return nil
	}
	return o.job.done
}

// takeBacklog returns the backlog and stops collecting it.
func (o *outage) takeBacklog() []record.Record {
	backlog := o.backlog
	o.backlog = nil
	o.backlogSize = 0
	o.collecting = false
	return backlog
}

// beginOutage leaves a marker, so that records can be acknowledged without being saved.
func (w *writer) beginOutage(cause error) {
	if w.yieldIfReplaced(cause) {
		return
	}

	o := &outage{
		marker:     marker{since: time.Now(), epoch: w.disk.epoch, reason: reasonFor(cause)},
		cause:      cause,
		collecting: true,
		retry:      time.NewTimer(maxRetryDelay),
	}
	o.ctx, o.cancel = context.WithCancel(w.ctx)
	o.retry.Stop()
	w.outage = o

	if c := w.abandonCompaction(); c != nil {
		w.spawn(func() error {
			<-c.done
			c.close()
			return nil
		})
	}

	w.reportOutage(reasons[o.marker.reason].advice + ", and saving resumes by itself")

	timeout := time.NewTimer(markerTimeout)
	defer timeout.Stop()

	// A failure or timeout is ignored, because each retry writes the marker again.
	marking := w.spawn(func() error { return w.disk.mark(o.marker) })
	select {
	case <-marking.done:
	case <-timeout.C:
	}
	w.retry()
}

func (w *writer) reportOutage(advice string) {
	o := w.outage
	problem := fmt.Sprintf("the scheduler cannot save its state in %s (%v), so a restart would lose recent changes; %s",
		w.journal.Status().Directory, o.cause, advice)
	w.journal.updateStatus(func(s *Status) {
		s.Problem = problem
		s.Since = o.marker.since
	})
	w.log.Error(problem)
}

// markUnrecoverable stops keeping records.
func (w *writer) markUnrecoverable(cause error) {
	o := w.outage
	o.cause = cause
	o.unrecoverable = true
	o.job = nil

	o.takeBacklog()
	o.cancel()
	o.retry.Stop()
	w.reportOutage("saving cannot resume; let the running work finish, " +
		"then stop the cluster with `gdask stop` and start it again")
}

// keep holds records in memory.
func (w *writer) keep(records []record.Record) {
	o := w.outage
	if o.state != nil {
		o.state.Apply(records...)
		o.state.Trim()
	}
	if !o.collecting {
		return
	}

	// One large graph must not count as a backlog, and reading a large journal takes time.
	if len(o.backlog) > 0 && o.backlogSize+memoryOf(records) > maxBacklog+4*totalSize(w.files) &&
		time.Since(o.startTime) > stallTicks*tick {
		o.takeBacklog()
		if o.state == nil {
			w.markUnrecoverable(fmt.Errorf("%w, and the journal could not be read either", o.cause))
		}
		return
	}

	if len(o.backlog) > 0 {
		o.backlogSize += memoryOf(records)
	}
	o.backlog = append(o.backlog, records...)
}

// retry starts an attempt to end the outage.
func (w *writer) retry() {
	o := w.outage
	o.startTime = time.Now()

	if o.state != nil {
		w.createEmptyLog()
		return
	}

	var state *record.State
	files := w.files
	o.job = w.spawn(func() (err error) {
		state, err = fold(o.ctx, &w.disk.progress, files)
		return err
	})

	o.onSuccess = func() error {
		state.Apply(o.takeBacklog()...)
		o.state = state
		w.createEmptyLog()
		return nil
	}
}

func (w *writer) createEmptyLog() {
	o := w.outage
	o.job = w.spawnLast(func() error {
		err := w.disk.prepareReset(w.ctx)
		_ = w.disk.mark(o.marker) // in case the first try failed
		return err
	})

	o.onSuccess = func() error {
		records := o.state.Records()
		o.collecting = true
		o.job = w.spawn(func() error { return w.disk.reset(o.ctx, records) })
		o.onSuccess = w.endOutage
		return nil
	}
}

// endOutage adds the records that arrived while the snapshot was being written.
func (w *writer) endOutage() error {
	o := w.outage
	if !o.collecting {
		return errBacklogFull
	}

	backlog := o.takeBacklog()
	err := w.do(func() error {
		if err := w.disk.append(backlog); err != nil {
			return err
		}
		return w.disk.unmark(o.marker)
	})
	if err != nil {
		return err
	}

	o.cancel()
	w.outage = nil
	w.suspect = false
	w.released = true
	w.notBefore = time.Time{}

	w.journal.updateStatus(func(s *Status) {
		s.Problem = ""
		s.Since = time.Time{}
	})

	w.log.Info("the scheduler is saving its state again, and nothing was lost",
		"after", time.Since(o.marker.since).Round(time.Millisecond).String())
	return nil
}

// continueOutage takes the next step after the outage's job has finished.
func (w *writer) continueOutage() {
	o := w.outage
	err := o.job.err
	o.job = nil
	if err == nil {
		err = o.onSuccess()
	}
	if err == nil || w.yieldIfReplaced(err) {
		return
	}

	o.cause = err
	if o.state == nil && errors.Is(err, errCorrupt) {
		w.markUnrecoverable(err)
		return
	}
	if o.state != nil {
		o.takeBacklog()
	}

	delay := outageBackoff.Delay(o.failures)
	o.failures++

	// A large state takes long to write, so leave most of the time to other work.
	o.retry.Reset(max(delay, min(4*time.Since(o.startTime), time.Minute)))
}

// finalAttempt finishes the running attempt, and makes one more if that fails.
func (w *writer) finalAttempt() error {
	o := w.outage
	mayRetry := true
	for w.outage != nil && !w.replaced {
		if o.job == nil {
			if !mayRetry || o.unrecoverable {
				return o.cause
			}
			mayRetry = false
			w.retry()
		}

		if err := w.await(o.job); err != nil && !o.job.finished() {
			return err
		}
		w.continueOutage()
	}

	return nil
}

// memoryOf estimates the memory that records keep alive.
func memoryOf(records []record.Record) (size int64) {
	const perRecord, perTask, perKey = 128, 384, 64
	counted := map[frameID]bool{}
	for _, r := range records {
		size += perRecord

		switch r := r.(type) {
		case *record.Graph:
			for i := range r.Tasks {
				t := &r.Tasks[i]
				size += int64(perTask + perKey*len(t.Dependencies))

				for n, p := range sharedspec.Pieces(t.RunSpec) {
					if p.Shared || (n > 1 && sharedspec.Is(t.RunSpec)) {
						if counted[idOf(p.Data)] {
							continue
						}
						counted[idOf(p.Data)] = true
					}
					size += int64(len(p.Data))
				}
			}
		case *record.Data:
			size += perKey * int64(len(r.Keys))
		case *record.Want:
			size += perKey * int64(len(r.Keys))
		case *record.Release:
			size += perKey * int64(len(r.Keys))
		case *record.Amend:
			size += bytesIn(reflect.ValueOf(r.Failure))
		case *record.Put:
			size += bytesIn(reflect.ValueOf(r.Value))
		}
	}

	return size
}

// bytesIn returns the total length of the strings and byte slices in v.
func bytesIn(v reflect.Value) (size int64) {
	switch v.Kind() {
	case reflect.Pointer:
		return bytesIn(v.Elem())
	case reflect.String:
		return int64(v.Len())
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return int64(v.Len())
		}
		for i := range v.Len() {
			size += bytesIn(v.Index(i))
		}
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			return 0
		}
		for _, field := range v.Fields() {
			size += bytesIn(field)
		}
	}

	return size
}

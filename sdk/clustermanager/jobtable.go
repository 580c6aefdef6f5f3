package clustermanager

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// jobRetention is how long a JobTable keeps a finished job.
	jobRetention = 10 * time.Minute

	// closeGrace is the delay between SIGTERM and SIGKILL for jobs still running when
	// their manager closes.
	closeGrace = 30 * time.Second
)

// JobTable tracks the jobs of a manager that runs them itself instead of using a batch
// system. Such a manager embeds the table and implements only Submit, which calls
// [JobTable.Start]. A job is kept for ten minutes after List first reports it as ended.
// The zero value is ready to use.
//
// The embedded mutex guards the table and the state of its jobs. It is held during calls
// to all job methods except Done.
type JobTable[J TableJob] struct {
	Notifier
	sync.Mutex
	jobs   map[jobKey]*tableEntry[J]
	closed bool
}

// TableJob is a job in a [JobTable].
type TableJob interface {
	// Status returns the job's current status. The table fills in the ID.
	Status() JobStatus

	// End asks the job to stop, and kills it after the grace period. It may be called
	// more than once, including after the job has finished.
	End(cause Cause, grace time.Duration)

	// Kill terminates the job immediately.
	Kill()

	// LastLines returns the last lines of the job's output.
	LastLines() []string

	// Done returns a channel that is closed when the job has finished and its status is final.
	Done() <-chan struct{}
}

type jobKey struct{ pool, id string }

type tableEntry[J TableJob] struct {
	job        J
	finishedAt time.Time // when List first reported the job as ended; zero until then
}

// Start calls start for each job that is not yet in the table, and adds the result. It
// stops at the first error.
func (t *JobTable[J]) Start(pool string, jobs []Job, start func(Job) (J, error)) error {
	defer t.Notify()

	t.Lock()
	defer t.Unlock()

	t.pruneFinished()
	if t.closed {
		return errors.New("cannot start jobs: manager is closed")
	}

	for _, j := range jobs {
		key := jobKey{pool: pool, id: j.ID}
		if t.jobs[key] != nil { // retried after a lost response
			continue
		}

		started, err := start(j)
		if err != nil {
			return err
		}

		if t.jobs == nil {
			t.jobs = map[jobKey]*tableEntry[J]{}
		}
		t.jobs[key] = &tableEntry[J]{job: started}
	}

	return nil
}

// Find returns a job and reports whether it is in the table. The caller must hold the lock.
func (t *JobTable[J]) Find(pool, id string) (job J, ok bool) {
	if e := t.jobs[jobKey{pool: pool, id: id}]; e != nil {
		return e.job, true
	}
	return job, false
}

// Change calls f with the lock held, and then notifies watchers.
func (t *JobTable[J]) Change(f func()) {
	defer t.Notify()
	t.Lock()
	defer t.Unlock()
	f()
}

// pruneFinished removes the jobs that were reported as ended long ago.
func (t *JobTable[J]) pruneFinished() {
	for key, e := range t.jobs {
		if !e.finishedAt.IsZero() && time.Since(e.finishedAt) > jobRetention {
			delete(t.jobs, key)
		}
	}
}

// List implements [Manager].
func (t *JobTable[J]) List(_ context.Context, pool string) ([]JobStatus, error) {
	t.Lock()
	defer t.Unlock()

	t.pruneFinished()

	var list []JobStatus
	for key, e := range t.jobs {
		if key.pool != pool {
			continue
		}

		status := e.job.Status()
		status.ID = key.id
		if status.State == Ended && e.finishedAt.IsZero() {
			e.finishedAt = time.Now()
		}
		list = append(list, status)
	}

	return list, nil
}

// Cancel implements [Manager].
func (t *JobTable[J]) Cancel(_ context.Context, pool string, ids []string, grace time.Duration) error {
	t.Lock()
	defer t.Unlock()

	for _, id := range ids {
		if j, ok := t.Find(pool, id); ok {
			j.End(Cancelled, grace)
		}
	}
	return nil
}

// Logs implements [LogReader].
func (t *JobTable[J]) Logs(_ context.Context, pool, id string, lines int) ([]string, error) {
	t.Lock()
	defer t.Unlock()

	j, ok := t.Find(pool, id)
	if !ok {
		return nil, fmt.Errorf("job %s not found: it does not exist or finished more than %v ago", id, jobRetention)
	}

	last := j.LastLines()
	count := min(max(lines, 0), len(last))
	return last[len(last)-count:], nil
}

// Close implements [Closer]. It stops the jobs that are still running, and kills them
// once ctx is done.
func (t *JobTable[J]) Close(ctx context.Context) error {
	t.Lock()
	t.closed = true
	jobs := make([]J, 0, len(t.jobs))
	for _, e := range t.jobs {
		jobs = append(jobs, e.job)
		e.job.End(Cancelled, closeGrace)
	}
	t.Unlock()

	for _, j := range jobs {
		select {
		case <-j.Done():
			continue
		case <-ctx.Done():
		}

		t.Lock()
		select {
		case <-j.Done(): // already finished
		default:
			j.Kill()
		}
		t.Unlock()

		<-j.Done()
	}

	return nil
}

package slurm

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// burstGap separates a pool's routine calls to List, which are seconds apart, from the burst
// that it makes while it expects a job to finish.
const burstGap = 2 * time.Second

// queues holds a *queue for each Slurm installation and selection of clusters. Sites limit squeue
// calls by user, so all pools and managers of the process share them.
var queues sync.Map

// queue caches the output of squeue.
type queue struct {
	changed atomic.Pointer[time.Time] // when a change was last made or expected
	reading chan struct{}             // semaphore that guards latest
	latest  listing

	// names has the name with which each worker's job or array was submitted, since a task can rename it. The key is
	// its Slurm ID. Guarded by reading.
	names map[string]string
}

// listing is the result of one squeue call. Callers must not modify jobs.
type listing struct {
	jobs    []slurmJob
	err     error
	started time.Time
}

func (c *config) queue() *queue {
	key := [2]string{c.getenv("SLURM_CONF"), c.clusters()}
	q, _ := queues.LoadOrStore(key, &queue{reading: make(chan struct{}, 1), names: map[string]string{}})
	return q.(*queue)
}

// expectChange discards the cached listing and resets the backoff.
func (m *manager) expectChange() { m.config.queue().changed.Store(new(m.now())) }

// readQueue returns a listing that is younger than maxAge. After a change, the age that it accepts
// starts at zero and doubles with each squeue call.
func (m *manager) readQueue(ctx context.Context, maxAge time.Duration) listing {
	q := m.config.queue()
	return m.config.readQueue(ctx, m.now, func(started time.Time) bool {
		if changed := q.changed.Load(); changed != nil {
			maxAge = min(maxAge, started.Sub(*changed))
		}
		return maxAge > 0 && m.now().Sub(started) < maxAge
	})
}

// readQueue returns the latest listing if its start is recent enough, and otherwise a new one.
func (c *config) readQueue(ctx context.Context, now func() time.Time, isRecent func(started time.Time) bool) listing {
	q := c.queue()
	select {
	case q.reading <- struct{}{}:
		defer func() { <-q.reading }()
	case <-ctx.Done():
		return listing{err: context.Cause(ctx)}
	}

	if isRecent(q.latest.started) {
		return q.latest
	}

	fresh := listing{started: now()}
	fresh.jobs, fresh.err = c.listJobs(ctx)
	if fresh.err == nil {
		q.restoreNames(fresh.jobs)
	}
	if ctx.Err() == nil { // one caller's cancellation does not concern the others
		q.latest = fresh
	}
	return fresh
}

// remember records the name of a job that sbatch has accepted.
func (q *queue) remember(ctx context.Context, id, name string) {
	select {
	case q.reading <- struct{}{}:
		q.names[id] = name
		<-q.reading
	case <-ctx.Done():
	}
}

// restoreNames undoes the renaming of workers' jobs, and forgets the jobs that are gone.
func (q *queue) restoreNames(jobs []slurmJob) {
	names := map[string]string{}
	for i := range jobs {
		j := &jobs[i]
		id := j.arrayID()
		if name := q.names[id]; name != "" {
			j.setName(name)
		}
		if strings.HasPrefix(j.pool, poolPrefix) {
			names[id] = j.name
		}
	}
	q.names = names
}

// poll describes a pool's latest call to List.
type poll struct {
	finished time.Time
	inBurst  bool
}

// pollQueue returns the listing for a call to List. The start of a burst counts as a change, since
// a manager has no other way to learn that a worker has disconnected.
func (m *manager) pollQueue(ctx context.Context, pool string) listing {
	m.mu.Lock()
	previous, polled := m.polls[pool]
	m.mu.Unlock()

	inBurst := m.now().Sub(previous.finished) < burstGap
	if !polled || (inBurst && !previous.inBurst) {
		m.expectChange()
	}
	result := m.readQueue(ctx, m.config.PollInterval)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.polls[pool] = poll{finished: m.now(), inBurst: inBurst}
	return result
}

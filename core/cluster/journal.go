package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/gdask/gdask/builtin/cluster/slurm"
	"github.com/gdask/gdask/core/cluster/adaptive"
	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/scaling"
)

// poolJournal keeps the pools in the scheduler's journal. It is nil in a cluster without one.
type poolJournal struct {
	journal *journal.Journal
	apply   func(state.Event) // delivers an event to the scheduler
	resumed bool              // an earlier process left the journal
	contact string            // the address that jobs on other machines connect to

	// previous holds the pools of the earlier process that no pool has taken over. It is
	// used only during startup.
	previous []savedPool

	// stopped is set when shutdown begins, since the next process must find the pools as
	// they were before.
	stopped atomic.Bool
}

// savedPool is a pool as the journal has it.
type savedPool struct {
	record.Pool
	id   string
	jobs []record.Job
}

var _ loop.Cluster = clientPools{}

// ExpectedPools implements loop.Cluster.
func (c clientPools) ExpectedPools() []state.WorkerPool { return c.describedPools() }

// Recover implements loop.Cluster.
func (c clientPools) Recover(j *journal.Journal, r journal.Recovered, apply func(state.Event)) {
	c.journal = &poolJournal{journal: j, apply: apply, resumed: r.Found, contact: c.contactAddress()}

	jobs := map[string][]record.Job{}
	for _, e := range record.Jobs.All(r.State) {
		id, _, _ := strings.Cut(e.Key, "/")
		jobs[id] = append(jobs[id], e.Value)
	}

	for _, e := range record.Pools.All(r.State) {
		c.journal.previous = append(c.journal.previous, savedPool{Pool: e.Value, id: e.Key, jobs: jobs[e.Key]})
	}
}

func (s *savedPool) workerNames() (names []string) {
	for _, j := range s.jobs {
		names = append(names, pool.WorkerName(s.Name, j.Worker))
	}
	return names
}

// sync waits until everything recorded so far is on disk, or the journal has given up on
// the disk.
func (j *poolJournal) sync(ctx context.Context) error {
	if j == nil {
		return nil
	}

	synced := make(chan struct{})
	j.journal.AfterSync(true, func() { close(synced) })

	select {
	case <-synced:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// write records how a pool has changed. after is nil if the pool no longer exists.
func (j *poolJournal) write(before, after *savedPool) {
	old := make(map[string]record.Job, len(before.jobs))
	for _, job := range before.jobs {
		old[job.ID] = job
	}

	var records []record.Record
	if after == nil {
		records = append(records, record.Pools.Delete(before.id))
		after = &savedPool{}
	} else if after.Pool != before.Pool {
		records = append(records, record.Pools.Put(after.id, after.Pool))
	}

	for _, job := range after.jobs {
		if old[job.ID] != job {
			records = append(records, record.Jobs.Put(after.id+"/"+job.ID, job))
		}
		delete(old, job.ID)
	}

	for id := range old {
		records = append(records, record.Jobs.Delete(before.id+"/"+id))
	}

	if len(records) > 0 && !j.stopped.Load() {
		j.journal.Append(records)
	}
}

// save records the pool's state. The caller must hold p.mu.
func (p *workerPool) save() {
	if p.journal == nil {
		return
	}

	s := p.spec()
	current := savedPool{id: s.id, Pool: record.Pool{
		Name:        s.Name,
		Group:       s.group,
		Manager:     s.Manager,
		Scheduler:   s.worker.Scheduler,
		Environment: s.environment,
		HasRun:      p.state.HasRun,
		Size:        sizeOf(p.state.Target, p.adapting),
		Configured:  sizeOf(s.Workers, s.Adapt),
	}}
	current.LastJob, current.jobs = p.machine.Jobs()
	for i, j := range current.jobs {
		current.jobs[i].Digest = p.origins[j.ID].digest
	}

	p.journal.write(&p.saved, &current)
	p.saved = current
}

func sizeOf(workers int, o *scaling.Adaptive) record.PoolSize {
	if o == nil {
		return record.PoolSize{Workers: workers}
	}
	return record.PoolSize{Workers: workers, Adapts: true, Adaptive: record.Adaptive(*o)}
}

// takeOver sets the pool's ID, and finds its predecessor in the journal.
func (j *poolJournal) takeOver(s *poolSettings) {
	s.id = newPoolID(s.configuredName())
	if j == nil {
		return
	}

	for i, old := range slices.Backward(j.previous) {
		if old.Name != s.Name || old.Manager != s.Manager || old.Group != s.group {
			continue
		}

		// Jobs cannot find a scheduler whose address has changed, and would run outdated code if the
		// environment has. Then only the size carries over.
		s.previous = &old
		if s.onThisMachine() || (old.Scheduler == s.worker.Scheduler && old.Environment == s.environment) {
			s.id = old.id
			j.previous = slices.Delete(j.previous, i, i+1)
		}
		return
	}
}

// initialSize returns the size that the pool had before the restart, unless the
// configuration has changed since or no longer allows it.
func (s *poolSettings) initialSize() (workers int, adapt *scaling.Adaptive) {
	old := s.previous
	configured := sizeOf(s.Workers, s.Adapt)
	switch {
	case old == nil && s.sharedAdapt != nil:
		adapt = s.sharedAdapt
	case old == nil:
		return s.Workers, s.Adapt
	case s.Manager == slurm.AllocationName:
		// When a job ends, its workers can exit before the cluster does, and each lowers the saved size.
		return s.Workers, s.Adapt
	case old.Configured == configured:
		workers = old.Size.Workers
		if old.Size.Adapts {
			adapt = new(scaling.Adaptive(old.Size.Adaptive))
		}
	case old.Configured.Workers == s.Workers && s.Adapt != nil:
		workers = old.Size.Workers
		adapt = s.Adapt
	default:
		return s.Workers, s.Adapt
	}

	_, err := s.size().Workers(scaling.Target{Workers: workers})
	if err == nil && adapt != nil {
		_, _, err = adaptive.Limits(*adapt, s.limits())
	}
	if err != nil {
		return s.Workers, s.Adapt
	}

	return workers, adapt
}

// firstEvent returns the event that starts the pool with the given number of workers.
func (p *workerPool) firstEvent(workers int) pool.Event {
	if p.journal == nil || !p.journal.resumed {
		return pool.Scale{Target: scaling.Target{Workers: workers}, Reason: "cluster is starting"}
	}

	e := pool.Restore{Target: workers, Exited: true}
	if old := p.spec().previous; old != nil && old.Environment == p.spec().environment {
		e.HasRun = old.HasRun
	}
	if p.saved.id != "" {
		e.LastJob = p.saved.LastJob
		e.Jobs = p.saved.jobs
		e.Exited = p.spec().onThisMachine()
	}

	for _, old := range p.journal.previous {
		if !StartsHere(old.Manager) && old.Scheduler == p.journal.contact {
			e.ReservedNames = append(e.ReservedNames, old.workerNames()...)
		}
	}
	return e
}

// hasAdoptedJobs reports whether the pool has taken over jobs that can outlive their cluster.
func (s *poolSettings) hasAdoptedJobs() bool {
	return s.previous != nil && s.previous.id == s.id && !s.onThisMachine()
}

// abandonLostWorkers tells the scheduler not to wait for the workers that exited with
// the earlier process, or that look for it at another address. With mayAddAddress, a group can
// still make the scheduler listen there.
func (j *poolJournal) abandonLostWorkers(mayAddAddress bool) {
	if j == nil {
		return
	}

	for _, old := range j.previous {
		if StartsHere(old.Manager) || (old.Scheduler != j.contact && !mayAddAddress) {
			j.apply(state.WorkersGone{Names: old.workerNames()})
		}
	}
}

// removePreviousPools cancels the jobs of the pools that no pool has taken over. A pool
// stays in the journal until that has succeeded.
func (a *agent) removePreviousPools() {
	if a.journal == nil {
		return
	}

	previous := a.journal.previous
	a.journal.previous = nil // a group that starts later must not take them over

	for _, old := range previous {
		a.wg.Go(func() {
			err := a.cancelPreviousJobs(&old)
			if err == nil {
				a.journal.write(&old, nil)
				return
			}
			if a.ctx.Err() == nil {
				a.log.Warn("failed to cancel the jobs of a pool from before the restart; "+
					"cancel the jobs with this ID in their names",
					"pool", old.Name, "manager", old.Manager, "id", old.id, "error", err)
			}
		})
	}
}

func (a *agent) cancelPreviousJobs(old *savedPool) error {
	if StartsHere(old.Manager) || (a.groups != nil && len(old.jobs) == 0) {
		return nil
	}

	a.log.Warn("cancelling the jobs of a pool from before the restart, "+
		"because its name, its manager or the scheduler's address has changed, or what is sent to its workers",
		"pool", old.Name, "manager", old.Manager, "jobs", len(old.jobs))

	ctx, cancel := context.WithTimeoutCause(a.ctx, managerTimeout, fmt.Errorf("no response within %v", managerTimeout))
	defer cancel()

	m, err := a.base.managers.Manager(ctx, old.Manager)
	if err != nil {
		return err
	}

	cancelJobs := func(states ...clustermanager.JobState) error {
		jobs, err := m.List(ctx, old.id)
		if err != nil {
			return err
		}

		var ids []string
		for _, j := range jobs {
			if slices.Contains(states, j.State) {
				ids = append(ids, j.ID)
			}
		}

		if len(ids) == 0 {
			return nil
		}
		return m.Cancel(ctx, old.id, ids, closeTimeout)
	}

	defer a.journal.apply(state.WorkersGone{Names: old.workerNames()})

	return within(ctx, func() error {
		if err := cancelJobs(clustermanager.Queued, clustermanager.Starting); err != nil {
			return err
		}

		// Only a connected worker can hand over its results.
		if err := wait.Sleep(ctx, pool.ReconnectTime); err != nil {
			return err
		}
		return cancelJobs(clustermanager.Queued, clustermanager.Starting, clustermanager.Running)
	})
}

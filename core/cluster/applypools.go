package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/worker"
)

// jobDeathTimeout is the default time that a job's worker keeps trying to reach its
// scheduler. If the cluster is killed, nothing else cancels its batch jobs, and they
// would hold on to resources that others need. A cluster with a journal can come back, so
// its workers wait for worker.DefaultDeathTimeout.
const jobDeathTimeout = time.Minute

// applyPools makes the agent's pools the wanted ones, in their order. It stops the others and waits for their workers,
// and then requests the first workers of the new ones. A pool that is running keeps its settings, which only a rollout
// replaces. Calls must not overlap.
func (a *agent) applyPools(ctx context.Context, wanted []poolSettings) error {
	var pools, added []*workerPool
	for _, s := range wanted {
		p := a.poolNamed(s.Name)
		if p == nil {
			var err error
			if p, err = a.newPool(ctx, s); err != nil {
				return err
			}
			added = append(added, p)
		}
		pools = append(pools, p)
	}
	if slices.Equal(pools, a.allPools()) {
		return nil
	}

	removed := slices.DeleteFunc(slices.Clone(a.allPools()), func(p *workerPool) bool { return slices.Contains(pools, p) })
	err := a.removePools(ctx, removed)

	defer a.poolsReplaced.Notify()
	a.mu.Lock()
	defer a.mu.Unlock() // no request may reach a pool before its first event

	a.pools = pools
	for _, p := range added {
		err = errors.Join(err, p.start()) //nolint:contextcheck // the pool outlives the call
	}
	return err
}

// runningSettings returns the settings of the agent's pools, for a change that keeps most of them.
func (a *agent) runningSettings() (settings []poolSettings) {
	for _, p := range a.allPools() {
		settings = append(settings, p.spec().poolSettings)
	}
	return settings
}

// poolNamed returns the running pool with the given name, or nil.
func (a *agent) poolNamed(name string) *workerPool {
	for _, p := range a.allPools() {
		if p.spec().Name == name {
			return p
		}
	}
	return nil
}

// newPool creates a pool, which continues the one of its name in the journal.
func (a *agent) newPool(ctx context.Context, s poolSettings) (*workerPool, error) {
	a.connectPool(&s)
	a.journal.takeOver(&s)
	m, describe, err := a.managerOf(ctx, &s)
	if err != nil {
		return nil, err
	}

	jobs, err := describe(s.worker.MemoryLimit)
	if err != nil {
		return nil, err
	}
	return a.newWorkerPool(s, m, jobs, describe), nil
}

// removePools stops pools and forgets them. Jobs that cannot be cancelled stay in the journal, for the next process.
func (a *agent) removePools(ctx context.Context, pools []*workerPool) error {
	if len(pools) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()

	err := a.stopWorkers(ctx, pools)
	if err == nil && a.journal != nil {
		for _, p := range pools {
			a.journal.write(&p.saved, nil)
		}
	}
	return err
}

// connectPool tells a pool's workers where the scheduler is, and what they receive from it.
func (a *agent) connectPool(s *poolSettings) {
	s.useSnapshot()
	s.worker.Scheduler = a.scheduler.Address()
	if !s.onThisMachine() {
		s.worker.Scheduler = cmp.Or(s.listener, a.contactAddress())
	}
}

// contactAddress returns the address that jobs on other machines connect to.
func (a *agent) contactAddress() string {
	return cmp.Or(a.options.ContactAddress, a.scheduler.Address())
}

// managerOf returns a pool's cluster manager and a function that describes the pool's jobs.
func (a *agent) managerOf(ctx context.Context, s *poolSettings) (clustermanager.Manager, describeJobs, error) {
	if s.isLocal() {
		describe := func(memoryLimit int64) (clustermanager.Pool, error) {
			return clustermanager.Pool{Name: s.Name, Memory: memoryLimit}, nil
		}
		return newLocalManager(s.classes, s.WorkerClass, s.worker), describe, nil
	}

	m, err := s.owner.managers.Manager(ctx, s.Manager)
	if err != nil {
		return nil, nil, field.Errorf("%s: %w", s.field("Manager"), err)
	}

	if !s.onThisMachine() {
		if err := a.addTokenToJobs(s); err != nil {
			return nil, nil, err
		}
	}

	id := s.id
	o := jobOptionsOf(s, s.forJobs(s.owner.options))
	if s.onThisMachine() {
		o.Program = s.owner.python.program
	}
	if a.journal != nil {
		o.Worker.DeathTimeout = cmp.Or(o.Worker.DeathTimeout, worker.DefaultDeathTimeout)
	}
	if o.Worker.DeathTimeout == 0 {
		o.Worker.DeathTimeout = jobDeathTimeout
		o.Worker.PauseTimeout = worker.DefaultDeathTimeout // a paused cluster can come back too
	}

	describe := func(memoryLimit int64) (clustermanager.Pool, error) {
		o := o
		o.Worker.MemoryLimit = memoryLimit
		return o.pool(id, s.configuredName(), s.TimeLimit)
	}
	return m, describe, nil
}

// addTokenToJobs adds the token to a pool's jobs, because remote machines may not
// have the user's token file. It logs a warning if the scheduler listens on loopback, the
// default, where remote workers cannot reach it.
func (a *agent) addTokenToJobs(s *poolSettings) (err error) {
	address := cmp.Or(s.listener, a.scheduler.Address())
	if comm.IsLoopback(address) {
		a.log.Warn("only workers on this machine can connect to the scheduler; "+
			"to allow remote workers, set the scheduler's host, for example to 0.0.0.0",
			"manager", s.Manager, "scheduler", address)
		return nil
	}

	o := a.options.Security
	if !scheduler.NeedsToken(a.options.Scheduler.Transports, o, address) {
		return nil
	}
	if o.Token == "" {
		s.worker.Security.Token, err = o.ReadOrCreateToken()
	}
	return err
}

// newPoolID returns a pool ID that is unique across clusters. The ID is visible to users,
// for example in job names.
func newPoolID(name string) string {
	id := "gdask-" + randomID()
	if name != "" {
		id += "-" + name
	}
	return id
}

func randomID() string {
	var b [4]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

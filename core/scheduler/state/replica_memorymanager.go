package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
)

// MemoryManagerConfig configures the active memory manager. The field names match Dask's
// settings under distributed.scheduler.active-memory-manager.
type MemoryManagerConfig struct {
	// Start enables the memory manager at startup.
	Start bool

	// Interval is the time between runs. The default is 2s. The effective interval is
	// never shorter than the Tick interval.
	Interval time.Duration

	// Measure is the memory measure used to choose which workers receive or drop
	// replicas. See [MemoryUse.Measure]. The default is "optimistic".
	Measure string

	// ReduceReplicas enables the policy that drops unneeded replicas.
	ReduceReplicas bool
}

// Memory manager methods that clients can call, as in Dask.
const (
	ManagerStart   = "start"
	ManagerStop    = "stop"
	ManagerRunOnce = "run_once"
)

// ManageMemory calls a memory manager method.
type ManageMemory struct{ Method string }

func (e ManageMemory) apply(m *Machine) {
	switch e.Method {
	case ManagerStart:
		m.memoryManager.enabled = true
	case ManagerStop:
		m.memoryManager.enabled = false
	case ManagerRunOnce:
		m.memoryManager.run()
	}
}

// ManagesMemory reports whether the memory manager is running periodically.
func (m *Machine) ManagesMemory() bool { return m.memoryManager.enabled }

// memoryManager implements Dask's active memory manager. It periodically examines the
// results that have, or should have, multiple replicas, and creates or drops replicas as
// needed.
type memoryManager struct {
	*shared
	replicas   *replicas       // carries out its decisions
	operations *operationQueue // replicate and rebalance take precedence
	enabled    bool            // whether periodic runs are enabled
	lastRun    clock.Time      // start of the latest run
}

// maxManagerWork limits the number of results examined per step, which bounds the time
// spent on one event. Changing a result's replicas costs replicaChangeWork.
const (
	maxManagerWork    = 100_000
	replicaChangeWork = 20
)

// runIfDue resumes an unfinished run, or starts a new one if the interval has elapsed.
func (m *memoryManager) runIfDue() {
	switch {
	case m.replicas.duplicated.cursor+m.replicas.targeted.cursor > 0:
		m.applyPolicies()
	case m.enabled && m.event.now.Sub(m.lastRun) >= m.config.MemoryManager.Interval:
		m.run()
	}
}

// run applies all policies once. Work beyond maxManagerWork is deferred to later ticks.
// Worker retirement is a separate operation; see [Retire].
func (m *memoryManager) run() {
	m.lastRun = m.event.now
	if !m.operations.exclusiveRunning() {
		m.replicas.targeted.cursor = len(m.replicas.targeted.list)
	}

	if m.config.MemoryManager.ReduceReplicas {
		m.replicas.duplicated.cursor = len(m.replicas.duplicated.list)
	}

	m.applyPolicies()
	m.operations.scheduleCheck()
}

// applyPolicies continues a run: it restores missing replicas, and then drops surplus ones.
func (m *memoryManager) applyPolicies() {
	work := maxManagerWork
	for ; work > 0; work-- {
		t := m.replicas.targeted.next()
		if t == nil {
			break
		}
		work -= replicaChangeWork * m.restore(t)
	}

	for ; work > 0; work-- {
		t := m.replicas.duplicated.next()
		if t == nil {
			break
		}

		if m.links.blocked > 0 && (t.waiters > 0 || t.is(flagReplicating)) {
			continue // a replica may be on its way around a blocked link
		}

		if n := t.whoHas.len() - t.usefulReplicas(); n > 0 {
			work -= replicaChangeWork + len(t.dependents)/replicaChangeWork
			m.replicas.dropUpTo(t, n, func(*worker) bool { return true })
		}
	}
}

// restore requests replacements for replicas that were lost with their workers. It
// returns the number of replicas requested.
func (m *memoryManager) restore(t *task) int {
	if t.state != Memory || t.whoHas.len() >= t.replicaTarget() {
		return 0
	}
	return m.replicas.requestUpTo(m.replicas.allRecipients(), t,
		m.replicas.wantedReplicas(t)-t.activeReplicas()-m.replicas.incomingReplicas(t), nil)
}

// manyWaiters is the waiter count at or above which one replica is kept per waiter,
// because working out which waiters share a worker would be too expensive.
const manyWaiters = 20

// usefulReplicas returns the number of replicas worth keeping: one per worker that needs
// the result plus one per unassigned waiter, but no fewer than the replica target.
func (t *task) usefulReplicas() int {
	n := int(t.waiters)
	if n <= 1 || n >= manyWaiters {
		return max(t.replicaTarget(), n)
	}
	n = 0

	var counted [manyWaiters]*worker
	for i := range t.dependents {
		d := t.dependents[i].task
		if !d.state.active() || (d.processingOn != nil && slices.Contains(counted[:n], d.processingOn)) {
			continue
		}
		counted[n] = d.processingOn // nil for unassigned tasks, which count individually
		n++
	}

	return max(t.replicaTarget(), n)
}

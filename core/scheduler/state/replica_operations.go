package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/multimap"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// This file runs operations, the requests that take many events to complete. The handlers are in replica_replicate.go,
// replica_rebalance.go and worker_drain.go.

// operationQueue runs operations, either sequentially or concurrently. Operations copy
// and drop results through replicas. A retirement also drains the worker's tasks: it
// hands them to stealing, and placement stops assigning new ones.
type operationQueue struct {
	*shared
	replicas  *replicas
	placement *placement
	stealing  *stealing
	shuffles  *shuffleIndex

	running []*operation // in start order
	waiting []*operation // not started yet, oldest first

	byID        map[int64]*operation     // running operations
	retirements multimap.Map[*operation] // running retirements, by address
	scheduled   []*operation             // those that need a check, oldest request first

	dirty     bool       // runOperations must be called at the end of the event
	budget    int        // what remains of maxOperationWork in this event
	lastCheck clock.Time // when a tick last scheduled a check of all running operations
}

// An operation is a replicate, rebalance or retire request, which copies or moves results
// and reports when it is done. Retirements can run concurrently, while replicate and
// rebalance run exclusively. Operations that cannot start yet wait in FIFO order.
type operation struct {
	id              int64            // chosen by the caller, and repeated in the result
	handler         operationHandler // the part that depends on its type
	deadline        clock.Time       // zero until the operation starts
	timeout         time.Duration    // counts from its start, not from when it was queued
	pendingReplicas int              // number of outstanding replica requests
	needsCheck      bool             // it is listed in operationQueue.scheduled
	finished        bool             // its result has been reported, so late replicas are ignored
}

// operationHandler implements one type of operation.
type operationHandler interface {
	// start requests the first replicas.
	start(q *operationQueue, op *operation)

	// replicaFinished is called when a requested replica arrives or fails.
	replicaFinished(q *operationQueue, op *operation, p *pendingReplica)

	// check is called when the workers change, and about once per second.
	check(q *operationQueue, op *operation)

	// timedOut finishes the operation when its deadline expires. cancel finishes it when
	// the caller is no longer waiting for the result.
	timedOut(q *operationQueue, op *operation)
	cancel(q *operationQueue, op *operation)

	// isShared reports whether operations of this type can run concurrently.
	isShared() bool
}

// Values of OperationResult.Status.
const (
	OperationOK           = "OK"
	OperationPartial      = "partial-fail"  // Keys were not copied
	OperationNoRecipients = "no-recipients" // not retired: no other worker can take Keys
	OperationWorkerGone   = "gone"          // the worker left; Keys were lost with it
	OperationInShuffle    = "in-shuffle"    // not retired yet: the caller should ask again within a few seconds
	OperationTimeout      = "timeout"       // not retired: Keys were not copied in time
)

// OperationResult is the outcome of an operation.
type OperationResult struct {
	ID     int64
	Status string
	Keys   []wire.Key // keys that were not copied or moved
	Reason string     // explanation; empty if Status is OperationOK
	Copied int        // number of new replicas

	Interrupted status.InterruptedWork // set if a Retire with Restarts succeeds
}

// OperationGroup applies events that start operations. Retirements in one group do not copy results to each
// other's workers.
type OperationGroup []Event

func (g OperationGroup) apply(m *Machine) {
	for _, e := range g {
		e.apply(m)
	}
}

// ContinueOperations does more of the work that Output.OperationsDeferred reported.
type ContinueOperations struct{}

func (ContinueOperations) apply(m *Machine) { m.operations.dirty = true }

// CancelOperation cancels an operation. Cancelling a retirement keeps the worker in the cluster.
type CancelOperation struct{ ID int64 }

func (e CancelOperation) apply(m *Machine) {
	q := &m.operations
	if op := q.byID[e.ID]; op != nil {
		op.handler.cancel(q, op)
	} else {
		q.waiting = slices.DeleteFunc(q.waiting, func(x *operation) bool { return x.id == e.ID })
	}
	q.dirty = true
}

// add queues an operation, which starts as soon as no other operation blocks it.
func (q *operationQueue) add(id int64, timeout time.Duration, handler operationHandler) {
	q.waiting = append(q.waiting, &operation{id: id, handler: handler, timeout: timeout})
	q.dirty = true
}

// canStart reports whether an operation is waiting that no running operation blocks.
func (q *operationQueue) canStart() bool {
	if len(q.waiting) == 0 || q.exclusiveRunning() {
		return false
	}
	return q.waiting[0].handler.isShared() || !slices.ContainsFunc(q.running, (*operation).blocksExclusive)
}

// blocksExclusive is false for a drain that only waits for tasks. Those can take hours, or wait for a replication themselves.
func (op *operation) blocksExclusive() bool {
	drain, ok := op.handler.(*retireOperation)
	return !ok || op.pendingReplicas > 0 || len(drain.worker.processing) == 0
}

// startWaiting starts waiting operations until one is blocked or the budget is used up.
func (q *operationQueue) startWaiting() {
	for q.canStart() && (q.budget > 0 || len(q.running) == 0) {
		q.budget -= startWork
		next := q.waiting[0]
		q.waiting[0] = nil
		q.waiting = q.waiting[1:]
		next.deadline = q.event.now.Add(next.timeout)
		q.running = append(q.running, next)
		q.byID[next.id] = next
		next.handler.start(q, next)
	}
}

// finish reports the result of op. Its pending replicas continue without it.
func (q *operationQueue) finish(op *operation, result OperationResult) {
	if op.finished {
		return
	}

	op.finished = true
	result.ID = op.id
	q.running = multimap.Without(q.running, op)
	delete(q.byID, op.id)

	q.output.OperationResults = append(q.output.OperationResults, result)
	q.dirty = true
	q.scheduleCheck() // other operations may have relied on this one's replicas
}

// exclusiveRunning reports whether a running operation needs exclusive control over
// replica creation. None starts after such an operation, so it is the last.
func (q *operationQueue) exclusiveRunning() bool {
	return len(q.running) > 0 && !q.running[len(q.running)-1].handler.isShared()
}

const (
	// maxCheckedOperations is the largest number of running operations that are rechecked
	// on every change. Above it, they are rechecked once per second.
	maxCheckedOperations = 8

	// maxPendingReplicas limits the number of outstanding replica requests per operation.
	maxPendingReplicas = 5000

	// maxOperationWork limits what one event spends on operations, to a few milliseconds. Examining
	// one result costs 1.
	maxOperationWork = 5000
	startWork        = 20
	checkWork        = 5
)

// replicaBudget returns the number of replicas that op may request now. To batch requests,
// it returns 0 until at least half of the limit is free.
func (op *operation) replicaBudget() int {
	if op.pendingReplicas > maxPendingReplicas/2 {
		return 0
	}
	return maxPendingReplicas - op.pendingReplicas
}

// scheduleCheck schedules a recheck of the running operations at the end of the event.
func (q *operationQueue) scheduleCheck() {
	if n := len(q.running); n > 0 && n <= maxCheckedOperations {
		q.scheduleCheckAll()
	}
}

// scheduleCheckAll is like scheduleCheck but ignores maxCheckedOperations.
func (q *operationQueue) scheduleCheckAll() {
	q.dirty = true
	for _, op := range q.running {
		q.scheduleCheckOne(op)
	}
}

// scheduleCheckOne schedules a recheck of op.
func (q *operationQueue) scheduleCheckOne(op *operation) {
	q.dirty = true
	if !op.needsCheck {
		op.needsCheck = true
		q.scheduled = append(q.scheduled, op)
	}
}

// mustRun reports whether runOperations has work to do.
func (q *operationQueue) mustRun() bool { return q.dirty || len(q.replicas.finished) > 0 }

// runOperations advances the operations after an event until they can make no further progress, or have
// used up the event's budget.
func (m *Machine) runOperations() {
	q := &m.operations
	q.budget = maxOperationWork

	for q.mustRun() {
		q.dirty = false
		q.notifyFinishedReplicas()
		q.runScheduledChecks()
		q.startWaiting()
		m.runTransitions()
	}

	m.output.OperationsDeferred = len(q.scheduled) > 0 || q.canStart()
}

// notifyFinishedReplicas notifies operations of their finished replicas.
func (q *operationQueue) notifyFinishedReplicas() {
	for len(q.replicas.finished) > 0 {
		p := q.replicas.finished[0]
		q.replicas.finished = q.replicas.finished[1:]

		op := p.operation
		op.pendingReplicas--

		// A replica can arrive after its operation has timed out or been cancelled.
		if !op.finished {
			op.handler.replicaFinished(q, op, p)
		}
	}
	q.replicas.finished = nil
}

// runScheduledChecks runs the rechecks scheduled by scheduleCheckAll and scheduleCheckOne.
func (q *operationQueue) runScheduledChecks() {
	if q.canStart() && len(q.running) > maxCheckedOperations {
		return // results would be copied to workers that are about to retire
	}

	if len(q.running) <= maxCheckedOperations { // the oldest chooses its recipients first
		slices.SortStableFunc(q.scheduled, func(a, b *operation) int {
			return slices.Index(q.running, a) - slices.Index(q.running, b)
		})
	}

	// If all workers retire, those that have to stay must not become recipients for the rest.
	inOnePass := len(q.scheduled) > 0 && !q.workers.anyAvailable() && q.workers.countRunning() == 0

	for n := len(q.scheduled); n > 0 && (q.budget > 0 || inOnePass); n-- {
		op := q.scheduled[0]
		q.scheduled[0] = nil
		q.scheduled = q.scheduled[1:]
		op.needsCheck = false

		if !op.finished {
			q.budget -= checkWork
			op.handler.check(q, op)
		}
	}
}

// timeOut finishes the operations whose deadline has expired.
func (q *operationQueue) timeOut() {
	// An operation that finishes removes itself from the list, so iterate over a copy.
	for _, op := range slices.Clone(q.running) {
		if q.event.now.After(op.deadline) {
			op.handler.timedOut(q, op)
		}
	}
}

// check verifies that pending replica counts are accurate, that only shared operations
// run concurrently, and that no operation waits unnecessarily.
func (q *operationQueue) check(m *Machine, report reportFunc) {
	pending := map[*operation]int{}
	for _, replicas := range m.replicas.pending {
		for _, p := range replicas {
			if p.operation != nil && !p.operation.finished {
				pending[p.operation]++
			}
		}
	}

	retirements := map[*worker]int{}
	exclusive := 0
	for _, op := range q.running {
		if op.finished || pending[op] != op.pendingReplicas {
			report("running operation is finished or has an incorrect replica count", "")
		}

		if r, ok := op.handler.(*retireOperation); ok {
			retirements[r.worker]++
		} else {
			exclusive++
		}
		delete(pending, op)
	}

	if len(pending) > 0 || len(m.replicas.finished) > 0 || q.dirty {
		report("replicas are unprocessed or belong to an operation that is not running", "")
	}
	if exclusive > 1 || (exclusive == 1 && !q.exclusiveRunning()) || (len(q.waiting) > 0 && len(q.running) == 0) {
		report("an operation has started during an exclusive one, or operations are waiting while none is running", "")
	}

	for _, w := range m.workers.list {
		if w.drain.operations != retirements[w] {
			report("incorrect retirement count for "+w.address, "")
		}
	}
}

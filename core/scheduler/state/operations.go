package state

import (
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// operationQueue runs operations, either sequentially or concurrently. Operations copy
// and drop results through replicas. A retirement also drains the worker's tasks: it
// hands them to stealing, and placement stops assigning new ones.
type operationQueue struct {
	*shared
	replicas  *replicas
	placement *placement
	stealing  *stealing

	running []*operation // in start order
	waiting []*operation

	dirty     bool // runOperations must be called at the end of the event
	checkAll  bool // every operation must be rechecked
	lastCheck time.Time
}

// An operation is a replicate, rebalance or retire request, which copies or moves results
// and reports when it is done. Retirements can run concurrently, while replicate and
// rebalance run exclusively. Operations that cannot start yet wait in FIFO order.
type operation struct {
	id              int64
	handler         operationHandler
	deadline        time.Time // zero until the operation starts
	timeout         time.Duration
	pendingReplicas int // number of outstanding replica requests
	needsCheck      bool
	finished        bool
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
	OperationWorkerGone   = "gone"          // the worker left
	OperationTimeout      = "timeout"       // not retired: Keys were not copied in time
)

// OperationResult is the outcome of an operation.
type OperationResult struct {
	ID     int64
	Status string
	Keys   []wire.Key // keys that were not copied or moved
	Reason string     // explanation; empty if Status is OperationOK
	Copied int        // number of new replicas
}

// CancelOperation cancels an operation. Cancelling a retirement keeps the worker in the cluster.
type CancelOperation struct{ ID int64 }

func (e CancelOperation) apply(m *Machine) {
	m.operations.waiting = slices.DeleteFunc(m.operations.waiting, func(x *operation) bool { return x.id == e.ID })
	for _, x := range slices.Clone(m.operations.running) {
		if x.id == e.ID {
			x.handler.cancel(&m.operations, x)
		}
	}
	m.operations.dirty = true
}

// add queues an operation, which starts as soon as no other operation blocks it.
func (q *operationQueue) add(id int64, timeout time.Duration, handler operationHandler) {
	q.waiting = append(q.waiting, &operation{id: id, handler: handler, timeout: timeout})
	q.dirty = true
}

// startWaiting starts waiting operations until one is blocked by a running operation.
func (q *operationQueue) startWaiting() {
	for len(q.waiting) > 0 {
		next := q.waiting[0]
		for _, x := range q.running {
			if !x.handler.isShared() || !next.handler.isShared() {
				return
			}
		}

		q.waiting[0] = nil
		q.waiting = q.waiting[1:]
		next.deadline = q.event.now.Add(next.timeout)
		q.running = append(q.running, next)
		next.handler.start(q, next)
	}
}

// finish reports the result of op and detaches its pending replicas.
func (q *operationQueue) finish(op *operation, result OperationResult) {
	if op.finished {
		return
	}

	op.finished = true
	result.ID = op.id
	q.running = slices.DeleteFunc(q.running, func(x *operation) bool { return x == op })

	if op.pendingReplicas > 0 {
		q.replicas.detach(op)
	}

	q.output.OperationResults = append(q.output.OperationResults, result)
	q.dirty = true
	q.scheduleCheck() // other operations may have relied on this one's replicas
}

// exclusiveRunning reports whether a running operation needs exclusive control over
// replica creation.
func (q *operationQueue) exclusiveRunning() bool {
	return len(q.running) > 0 && !q.running[0].handler.isShared()
}

// detach dissociates op's pending replicas from op.
func (r *replicas) detach(op *operation) {
	for _, replicas := range r.pending {
		for _, p := range replicas {
			if p.operation == op {
				p.operation = nil
			}
		}
	}
}

const (
	// maxCheckedOperations is the largest number of running operations that are rechecked
	// on every change. Above it, they are rechecked once per second.
	maxCheckedOperations = 8

	// maxPendingReplicas limits the number of outstanding replica requests per operation.
	maxPendingReplicas = 5000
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
	q.checkAll = true
}

// scheduleCheckOne schedules a recheck of op.
func (q *operationQueue) scheduleCheckOne(op *operation) {
	q.dirty = true
	op.needsCheck = true
}

// mustRun reports whether runOperations has work to do.
func (q *operationQueue) mustRun() bool { return q.dirty || len(q.replicas.finished) > 0 }

// runOperations advances the operations after an event until they can make no further progress.
func (m *Machine) runOperations() {
	q := &m.operations
	for q.mustRun() {
		q.dirty = false
		q.notifyFinishedReplicas()
		q.runScheduledChecks()
		q.startWaiting()
		m.runTransitions()
	}
}

// notifyFinishedReplicas notifies operations of their finished replicas.
func (q *operationQueue) notifyFinishedReplicas() {
	for len(q.replicas.finished) > 0 {
		p := q.replicas.finished[0]
		q.replicas.finished = q.replicas.finished[1:]

		op := p.operation
		if op == nil {
			continue // the operation already finished
		}
		op.pendingReplicas--

		if !op.finished {
			op.handler.replicaFinished(q, op, p)
		}
	}
	q.replicas.finished = nil
}

// runScheduledChecks runs the rechecks scheduled by scheduleCheckAll and scheduleCheckOne.
func (q *operationQueue) runScheduledChecks() {
	all := q.checkAll
	q.checkAll = false

	for _, op := range slices.Clone(q.running) {
		if all || op.needsCheck {
			op.needsCheck = false
			if !op.finished {
				op.handler.check(q, op)
			}
		}
	}
}

// timeOut finishes the operations whose deadline has expired.
func (q *operationQueue) timeOut() {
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
			if p.operation != nil {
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
	if exclusive > 1 || (exclusive == 1 && len(q.running) > 1) || (len(q.waiting) > 0 && len(q.running) == 0) {
		report("exclusive operation is not running alone, or operations are waiting while none is running", "")
	}

	for _, w := range m.workers.list {
		if w.retirement.operations != retirements[w] {
			report("incorrect retirement count for "+w.address, "")
		}
	}
}

package state

import (
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// This file implements Client.replicate. The memory manager maintains the number of replicas afterward.

// Replicate sets the number of replicas of each key to N among the given workers,
// creating missing replicas and dropping surplus ones. The memory manager maintains that
// number until the key is forgotten or another Replicate resets it to 1. If it needs an absent
// worker, it waits until that returns or is removed.
type Replicate struct {
	ID      int64
	Keys    []wire.Key
	N       int      // 0 means one per worker
	Workers []string // addresses; nil means all running workers

	// BranchingFactor is the number of replicas fetched concurrently from each holder.
	// The default is 2.
	BranchingFactor int
	Timeout         time.Duration
}

func (e Replicate) apply(m *Machine) {
	if e.BranchingFactor <= 0 {
		e.BranchingFactor = 2
	}
	m.operations.add(e.ID, e.Timeout, &replicateOperation{Replicate: e})
}

// replicateOperation handles Replicate.
type replicateOperation struct {
	Replicate
	tasks          []*task          // the tasks named by Keys; set by start
	next           int              // index of the first task with no requests yet
	recipients     []*worker        // the workers that should have replicas; set by start
	isRecipient    map[*worker]bool // the same as a set
	recipientQueue recipientQueue   // the same by memory use
	workersVersion uint64           // workers.version when all tasks were last checked
	copied         int              // number of replicas that have arrived
}

func (r *replicateOperation) isShared() bool { return false }

func (r *replicateOperation) cancel(q *operationQueue, op *operation) { r.timedOut(q, op) }

func (r *replicateOperation) start(q *operationQueue, op *operation) {
	r.recipients = q.workers.matchingAmong(r.Workers, hasRunningDuty)
	r.isRecipient = make(map[*worker]bool, len(r.recipients))
	for _, w := range r.recipients {
		r.isRecipient[w] = true
	}

	if r.N <= 0 || r.N > len(r.recipients) {
		r.N = len(r.recipients)
	}

	var missing []wire.Key
	for _, k := range r.Keys {
		if t := q.tasks.Get(k); t != nil && t.state == Memory {
			r.tasks = append(r.tasks, t)
		} else {
			missing = append(missing, k)
		}
	}

	if len(missing) > 0 || r.N == 0 {
		r.finish(q, op, missing, "not in memory, or no worker is running")
		return
	}

	for _, t := range r.tasks {
		q.replicas.setTarget(t, r.N)
		if t.rare != nil {
			t.rare.branchingFactor = r.BranchingFactor
		}

		if surplus := r.replicasOf(t) - r.N; surplus > 0 { // absent holders first, since they may not return
			q.replicas.dropUpTo(t, surplus, func(w *worker) bool { return r.isRecipient[w] && w.contact == Absent })
		}
		if surplus := r.replicasOf(t) - r.N; surplus > 0 {
			q.replicas.dropUpTo(t, surplus, func(w *worker) bool { return r.isRecipient[w] })
		}
	}
	r.requestMore(q, op)
}

// replicasOf returns the number of replicas of t on the operation's workers.
func (r *replicateOperation) replicasOf(t *task) (n int) {
	for i := range t.whoHas.len() {
		if r.isRecipient[t.whoHas.at(i)] {
			n++
		}
	}
	return n
}

// requestMore requests the initial replicas of additional tasks, up to the operation's limit.
func (r *replicateOperation) requestMore(q *operationQueue, op *operation) {
	for room := op.replicaBudget(); room > 0 && r.next < len(r.tasks); r.next++ {
		room -= r.requestNext(q, op, r.tasks[r.next])
	}
	r.finishIfDone(q, op)
}

// requestNext requests the next replicas of t and returns the number requested. The
// number of concurrent transfers grows with the number of holders.
func (r *replicateOperation) requestNext(q *operationQueue, op *operation, t *task) int {
	if t.state != Memory {
		return 0
	}

	n := min(r.N-r.replicasOf(t), r.BranchingFactor*t.whoHas.len())
	for _, p := range q.replicas.pending[t] {
		if r.isRecipient[p.recipient] {
			n--
		}
	}

	if n <= 0 {
		return 0
	}

	r.recipientQueue.refill(q.replicas, r.recipients)
	return q.replicas.requestUpTo(&r.recipientQueue, t, n, op)
}

func (r *replicateOperation) replicaFinished(q *operationQueue, op *operation, p *pendingReplica) {
	if p.succeeded {
		r.copied++
	}

	// Each new holder allows more concurrent transfers.
	if !p.succeeded || !p.task.is(flagReplicating) || shouldRequestMoreAt(p.task.whoHas.len()) {
		r.requestNext(q, op, p.task)
	}
	r.requestMore(q, op)
}

// shouldRequestMoreAt is true for eight numbers between each power of two and the next. Choosing recipients examines all workers,
// so it must not happen for each of thousands of replicas.
func shouldRequestMoreAt(holders int) bool {
	return bits.Len(uint(holders))-bits.TrailingZeros(uint(holders)) <= 4
}

// check rescans the tasks from the beginning if nothing is pending or the workers have
// changed, since replicas may have been lost.
func (r *replicateOperation) check(q *operationQueue, op *operation) {
	if (op.pendingReplicas == 0 && r.next == len(r.tasks)) || r.workersVersion != q.workers.version {
		r.workersVersion = q.workers.version
		r.next = 0
		r.followRegistrations(q)
	}
	r.requestMore(q, op)
}

// followRegistrations replaces the recipients whose address has registered again, since missingReplicas counts those.
func (r *replicateOperation) followRegistrations(q *operationQueue) {
	for i, old := range r.recipients {
		if w := q.workers.byAddress[old.address]; !old.isRegistered() && w != nil {
			r.recipients[i] = w
			r.isRecipient[w] = true
		}
	}
}

// finishIfDone finishes the operation once there are enough replicas or no running or absent
// worker can take another.
func (r *replicateOperation) finishIfDone(q *operationQueue, op *operation) {
	if op.pendingReplicas > 0 || r.next < len(r.tasks) || r.isReplicating() {
		return
	}

	missing := r.missingReplicas(q)
	mayReturn := func(w *worker) bool { return w.contact == Absent && w.duty == Running }
	if len(missing) == 0 || !slices.ContainsFunc(r.recipients, mayReturn) {
		r.finish(q, op, missing, "no other running worker can take a replica")
	}
}

// isReplicating reports whether any of the tasks has a pending replica, including
// replicas requested by the memory manager.
func (r *replicateOperation) isReplicating() bool {
	return slices.ContainsFunc(r.tasks, func(t *task) bool { return t.is(flagReplicating) })
}

// missingReplicas returns the keys that have too few replicas, excluding forgotten keys.
func (r *replicateOperation) missingReplicas(q *operationQueue) (keys []wire.Key) {
	n := min(r.N, len(q.workers.matchingAmong(r.Workers, hasRunningDuty)))
	for _, t := range r.tasks {
		if t.state != Forgotten && r.replicasOf(t) < n {
			keys = append(keys, t.key)
		}
	}
	return keys
}

func (r *replicateOperation) timedOut(q *operationQueue, op *operation) {
	r.finish(q, op, r.missingReplicas(q), fmt.Sprintf("not copied within %v", op.timeout))
}

func (r *replicateOperation) finish(q *operationQueue, op *operation, keys []wire.Key, reason string) {
	result := OperationResult{Status: OperationOK, Copied: r.copied}
	if len(keys) > 0 || r.N == 0 {
		result.Status = OperationPartial
		result.Keys = keys
		result.Reason = fmt.Sprintf("%d keys: %s", len(keys), reason)
	}
	q.finish(op, result)
}

// hasRunningDuty includes absent workers, for which a replication waits.
func hasRunningDuty(w *worker) bool { return w.duty == Running }

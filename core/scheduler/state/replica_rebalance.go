package state

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/helper/heap"
	"github.com/gdask/gdask/sdk/wire"
)

// This file implements Client.rebalance with Dask's algorithm. Each move is a copy, followed by a drop once the copy
// has arrived.

// RebalanceConfig configures Rebalance. The field names match Dask's settings under
// distributed.worker.memory.rebalance. Fractions are relative to the worker's memory
// limit.
type RebalanceConfig struct {
	// Measure is the memory measure to balance. See [MemoryUse.Measure]. The default is
	// "optimistic".
	Measure string

	// Only workers above SenderMin send results, and only workers below RecipientMax
	// receive them. The defaults are 0.3 and 0.6.
	SenderMin, RecipientMax float64

	// SenderRecipientGap is the width of the band around the mean in which workers
	// neither send nor receive. The default is 0.1.
	SenderRecipientGap float64
}

// Rebalance moves results from workers with high memory usage to workers with low usage.
// Each result moves from the worker farthest above the mean to the worker farthest below
// it, without either crossing the mean.
type Rebalance struct {
	ID      int64
	Keys    []wire.Key // keys that may be moved; nil means all
	Workers []string   // addresses; nil means all
	Timeout time.Duration
}

func (e Rebalance) apply(m *Machine) {
	m.operations.add(e.ID, e.Timeout, &rebalanceOperation{Rebalance: e})
}

// rebalanceOperation handles Rebalance.
type rebalanceOperation struct {
	Rebalance
	plan   *balancePlan // the remaining moves; nil once all have been requested
	failed []wire.Key   // keys that were not in memory or could not be copied
	copied int          // number of replicas that have arrived

	// dropping holds the replicas that senders were asked to drop but have not confirmed
	// yet. The operation waits for them because the caller may inspect worker memory as
	// soon as it finishes.
	dropping map[workerReplica]struct{}
	lastDrop clock.Time // when the latest of those was requested
}

// workerReplica identifies a replica on a specific worker.
type workerReplica struct {
	worker *worker
	key    wire.Key
}

// dropTimeout is how long a rebalance waits for senders to confirm dropped replicas. A
// confirmation may never arrive if the sender had already dropped the replica.
const dropTimeout = 2 * time.Second

func (r *rebalanceOperation) isShared() bool { return false }

func (r *rebalanceOperation) cancel(q *operationQueue, op *operation) { r.timedOut(q, op) }

func (r *rebalanceOperation) start(q *operationQueue, op *operation) {
	for _, k := range r.Keys {
		if t := q.tasks.Get(k); t == nil || t.state != Memory {
			r.failed = append(r.failed, k)
		}
	}

	if len(r.failed) == 0 {
		r.plan = q.replicas.planBalance(r.Keys, r.Workers)
	}
	r.requestMore(q, op)
}

// requestMore requests the next replicas in the plan, up to the operation's limit.
func (r *rebalanceOperation) requestMore(q *operationQueue, op *operation) {
	for room := op.replicaBudget(); room > 0 && r.plan != nil; room-- {
		move, ok := r.plan.next()
		if !ok {
			r.plan = nil
			break
		}
		q.replicas.request(move.task, move.to, op).sender = move.from
	}
	r.finishIfDone(q, op)
}

func (r *rebalanceOperation) replicaFinished(q *operationQueue, op *operation, p *pendingReplica) {
	switch {
	case !p.succeeded:
		// A result that was released meanwhile no longer needs to move.
		if p.task.state == Memory {
			r.failed = append(r.failed, p.task.key)
		}

	default:
		r.copied++

		// A task on the sender may have come to need the result since the move was planned.
		if p.task.whoHas.len() > p.task.replicaTarget() && q.replicas.canDrop(p.task, p.sender) {
			q.replicas.drop(p.task, p.sender)
			if r.dropping == nil {
				r.dropping = map[workerReplica]struct{}{}
			}
			r.dropping[workerReplica{p.sender, p.task.key}] = struct{}{}
			r.lastDrop = q.event.now
		}
	}

	r.requestMore(q, op)
}

// confirmDrop records that w responded to a request to drop its replica of k.
func (q *operationQueue) confirmDrop(w *worker, k wire.Key) {
	if !q.exclusiveRunning() {
		return
	}

	op := q.running[len(q.running)-1]
	if r, ok := op.handler.(*rebalanceOperation); ok && len(r.dropping) > 0 {
		delete(r.dropping, workerReplica{w, k})
		r.finishIfDone(q, op)
	}
}

// check stops waiting for confirmations that will not come, and continues the plan.
func (r *rebalanceOperation) check(q *operationQueue, op *operation) {
	for d := range r.dropping {
		if !d.worker.isRegistered() || q.event.now.Sub(r.lastDrop) > dropTimeout {
			delete(r.dropping, d)
		}
	}
	r.requestMore(q, op)
}

func (r *rebalanceOperation) timedOut(q *operationQueue, op *operation) {
	for _, replicas := range q.replicas.pending {
		for _, p := range replicas {
			if p.operation == op {
				r.failed = append(r.failed, p.task.key)
			}
		}
	}

	slices.Sort(r.failed)
	r.finish(q, op)
}

func (r *rebalanceOperation) finishIfDone(q *operationQueue, op *operation) {
	if op.pendingReplicas == 0 && r.plan == nil && len(r.dropping) == 0 {
		r.finish(q, op)
	}
}

func (r *rebalanceOperation) finish(q *operationQueue, op *operation) {
	result := OperationResult{Status: OperationOK, Copied: r.copied}
	if len(r.failed) > 0 {
		result.Status = OperationPartial
		result.Keys = r.failed
		result.Reason = fmt.Sprintf("%d keys are not in memory or could not be copied", len(r.failed))
	}
	q.finish(op, result)
}

// replicaMove describes the move of one result between two workers.
type replicaMove struct {
	task     *task
	from, to *worker
}

// balanceCandidate is a sender or a recipient. toMean is its distance from the mean in
// bytes, and toTolerance its distance from the tolerated band.
type balanceCandidate struct {
	*worker
	toMean, toTolerance int64
	nextResult          int // a sender's resume position in hasWhat
	position            int // index in the worker list, used to break ties
}

// moreUnbalanced reports whether s is farther from the mean than o.
func (s *balanceCandidate) moreUnbalanced(o *balanceCandidate) bool {
	return s.toMean > o.toMean || (s.toMean == o.toMean && s.position < o.position)
}

// balancePlan generates moves incrementally, based on the memory usage at the time the
// plan was created. No result is moved twice.
type balancePlan struct {
	replicas            *replicas
	senders, recipients heap.Heap[*balanceCandidate] // farthest from the mean first
	allowed             map[*task]bool               // tasks that may be moved; nil means all
	planned             map[*task]bool               // tasks that have been moved
}

// planBalance returns a plan for the given keys and workers. nil selects all.
func (r *replicas) planBalance(keys []wire.Key, addresses []string) *balancePlan {
	p := &balancePlan{
		replicas:   r,
		senders:    heap.New((*balanceCandidate).moreUnbalanced),
		recipients: heap.New((*balanceCandidate).moreUnbalanced),
		planned:    map[*task]bool{},
	}

	senders, recipients := r.balanceCandidates(addresses)
	p.senders.Fill(senders)
	p.recipients.Fill(recipients)

	if keys != nil {
		p.allowed = make(map[*task]bool, len(keys))
		for _, k := range keys {
			p.allowed[r.tasks.Get(k)] = true
		}
	}
	return p
}

// next returns the next move, from the sender that is farthest from the mean.
func (p *balancePlan) next() (move replicaMove, ok bool) {
	for p.senders.Len() > 0 && p.recipients.Len() > 0 {
		sender := p.senders.Pop()
		t, recipient := p.nextFrom(sender)
		if t == nil {
			continue // the sender has nothing left to send
		}
		p.planned[t] = true

		n := p.replicas.sizeOf(t)
		sender.toMean = sender.toMean - n
		sender.toTolerance = sender.toTolerance - n
		recipient.toMean = recipient.toMean - n
		recipient.toTolerance = recipient.toTolerance - n

		if sender.toTolerance > 0 {
			p.senders.Push(sender)
		}
		if recipient.toTolerance > 0 {
			p.recipients.Push(recipient)
		}
		return replicaMove{t, sender.worker, recipient.worker}, true
	}

	return replicaMove{}, false
}

// nextFrom returns the sender's next result that fits on a recipient, and removes that
// recipient from the heap.
func (p *balancePlan) nextFrom(sender *balanceCandidate) (*task, *balanceCandidate) {
	for ; sender.nextResult < len(sender.hasWhat); sender.nextResult++ {
		t := sender.hasWhat[sender.nextResult]
		if p.planned[t] || !t.canBeCopied() || p.replicas.sizeOf(t) > sender.toMean ||
			(p.allowed != nil && !p.allowed[t]) {
			continue
		}
		if recipient := p.recipientFor(t); recipient != nil {
			sender.nextResult++
			return t, recipient
		}
	}
	return nil, nil
}

// recipientFor removes and returns the first recipient that has room for t and does not
// already hold a replica.
func (p *balancePlan) recipientFor(t *task) (found *balanceCandidate) {
	p.replicas.markHolders(t)

	var holders []*balanceCandidate
	for p.recipients.Len() > 0 && found == nil && p.replicas.sizeOf(t) <= p.recipients.First().toMean {
		r := p.recipients.Pop()
		switch {
		case !r.acceptsTasks(): // stopped or left after the plan was created
		case r.holderMark == p.replicas.lastHolderMark:
			holders = append(holders, r)
		default:
			found = r
		}
	}

	for _, r := range holders {
		p.recipients.Push(r)
	}
	return found
}

// balanceCandidates returns the running workers that are far enough above the mean to
// send, and far enough below it to receive.
func (r *replicas) balanceCandidates(addresses []string) (senders, recipients []*balanceCandidate) {
	workers := r.workers.runningAmong(addresses)
	if len(workers) == 0 {
		return nil, nil
	}

	memory := make([]int64, len(workers))
	mean := int64(0)
	for i, w := range workers {
		memory[i] = w.measure(r.config.Rebalance.Measure)
		mean += memory[i] / int64(len(workers))
	}

	for i, w := range workers {
		gap := int64(0)
		low := 0.0
		high := math.Inf(1)
		if limit := float64(w.registration.MemoryLimit); limit > 0 {
			gap = int64(r.config.Rebalance.SenderRecipientGap / 2 * limit)
			low = r.config.Rebalance.SenderMin * limit
			high = r.config.Rebalance.RecipientMax * limit
		}

		s := &balanceCandidate{worker: w, position: i}
		switch n := memory[i]; {
		case len(w.hasWhat) > 0 && n >= mean+gap && float64(n) >= low:
			s.toMean = n - mean
			s.toTolerance = n - mean - gap
			senders = append(senders, s)
		case n < mean-gap && float64(n) < high:
			s.toMean = mean - n
			s.toTolerance = mean - n - gap
			recipients = append(recipients, s)
		}
	}

	return senders, recipients
}

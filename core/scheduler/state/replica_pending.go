package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/helper/heap"
)

// This file tracks the replicas that workers have been asked to fetch, and chooses their recipients.

const (
	// acquireTimeout is how long a worker has to fetch a replica, on top of four times
	// the expected transfer time, before another worker is asked.
	acquireTimeout = 10 * time.Second

	// A worker is deprioritized if it has sent nothing for unresponsiveAfter and two heartbeats, or if it
	// timed out fetching a replica within the last stallCooldown.
	unresponsiveAfter = 10 * time.Second
	stallCooldown     = time.Minute
)

// pendingReplica is a replica that a worker has been asked to fetch. It is resolved when
// the worker reports the replica, when the worker or the result is lost, or when the
// deadline expires, so it never depends on a response.
type pendingReplica struct {
	task      *task      // the task whose result is copied
	recipient *worker    // the worker that fetches it
	sender    *worker    // worker that drops its replica afterward, or nil
	operation *operation // requesting operation; nil for the memory manager
	bytes     int64      // what was added to recipient.incomingBytes; the task's size may change meanwhile
	deadline  clock.Time // when another worker is asked instead
	succeeded bool       // set by finish, for the operation
	position  int        // in the recipient's incoming list

	taskPosition int // in the task's list in replicas.pending
}

// replica identifies a result on a worker.
type replica struct {
	task   *task
	worker *worker
}

// pendingOn returns the pending replica of t on w, or nil.
func (r *replicas) pendingOn(t *task, w *worker) *pendingReplica {
	if !t.is(flagReplicating) {
		return nil
	}
	return r.byRecipient[replica{t, w}]
}

// request asks a worker to fetch a replica.
func (r *replicas) request(t *task, recipient *worker, op *operation) *pendingReplica {
	p := &pendingReplica{task: t, recipient: recipient, operation: op, bytes: r.sizeOf(t)}
	p.position = len(recipient.incoming)
	recipient.incoming = append(recipient.incoming, p)
	recipient.incomingBytes += p.bytes

	// The deadline allows for everything else that the recipient has been asked to fetch.
	transfer := time.Duration(float64(min(recipient.incomingBytes, maxNbytes)) / r.workers.bandwidth * float64(time.Second))
	p.deadline = r.event.now.Add(acquireTimeout + 4*min(transfer, time.Hour))
	if len(r.pending) == 0 || p.deadline.Before(r.nextTimeout) {
		r.nextTimeout = p.deadline
	}

	p.taskPosition = len(r.pending[t])
	r.pending[t] = append(r.pending[t], p)
	r.byRecipient[replica{t, recipient}] = p
	t.set(flagReplicating)
	if op != nil {
		op.pendingReplicas++
	}

	r.markRequestPending(recipient)
	recipient.replicaRequests.acquire = append(recipient.replicaRequests.acquire, t)
	return p
}

// arrived completes the pending replica of t on w, if any.
func (r *replicas) arrived(t *task, w *worker) {
	if p := r.pendingOn(t, w); p != nil {
		r.finish(p, true)
	}
}

// finish removes a pending replica. Its operation is notified at the end of the event.
func (r *replicas) finish(p *pendingReplica, succeeded bool) {
	p.succeeded = succeeded
	p.recipient.removeIncoming(p)
	delete(r.byRecipient, replica{p.task, p.recipient})

	others := r.pending[p.task]
	end := len(others) - 1
	others[end].taskPosition = p.taskPosition
	others[p.taskPosition] = others[end]
	others = slices.Delete(others, end, end+1)
	r.pending[p.task] = others

	if len(others) == 0 {
		delete(r.pending, p.task)
		p.task.clear(flagReplicating)
	}
	if p.operation != nil {
		r.finished = append(r.finished, p)
	}
}

func (w *worker) removeIncoming(p *pendingReplica) {
	end := len(w.incoming) - 1
	w.incoming[p.position] = w.incoming[end]
	w.incoming[p.position].position = p.position
	w.incoming[end] = nil
	w.incoming = w.incoming[:end]
	w.incomingBytes -= p.bytes
}

// cancel cancels all pending replicas of a result that is no longer in memory. The
// recipients are notified unless the result is still needed.
func (r *replicas) cancel(t *task) {
	for replicas := r.pending[t]; len(replicas) > 0; replicas = r.pending[t] {
		p := replicas[len(replicas)-1]
		r.finish(p, false)
		if !t.needed() && p.recipient.isRegistered() {
			r.freeKey(p.recipient, t.key)
		}
	}
}

// cancelWhere cancels the pending replicas that satisfy the condition.
func (r *replicas) cancelWhere(condition func(*pendingReplica) bool) {
	var cancelled []*pendingReplica
	for _, replicas := range r.pending {
		for _, p := range replicas {
			if condition(p) {
				cancelled = append(cancelled, p)
			}
		}
	}
	r.cancelAll(cancelled)
}

// cancelAll cancels pending replicas in a reproducible order. It sorts its argument.
func (r *replicas) cancelAll(cancelled []*pendingReplica) {
	slices.SortFunc(cancelled, func(a, b *pendingReplica) int {
		return cmp.Or(cmp.Compare(a.task.key, b.task.key), strings.Compare(a.recipient.address, b.recipient.address))
	})

	for _, p := range cancelled {
		r.finish(p, false)
	}
}

// timeOut abandons pending replicas whose deadline has expired. They may still arrive,
// but other workers are asked in the meantime.
func (r *replicas) timeOut() {
	if len(r.pending) == 0 || !r.event.now.After(r.nextTimeout) {
		return
	}

	next := r.event.now.Add(time.Hour)
	r.cancelWhere(func(p *pendingReplica) bool {
		// A worker that is waiting for a grant has not been allowed to start, so that time does not count.
		extended := r.event.now.Add(acquireTimeout)
		if r.distributions.grantOf(p.recipient, p.task).isWaiting() && extended.After(p.deadline) {
			p.deadline = extended
		}

		expired := r.event.now.After(p.deadline)
		if expired {
			p.recipient.lastReplicaTimeout = r.event.now
		} else if p.deadline.Before(next) {
			next = p.deadline
		}
		return expired
	})

	r.nextTimeout = next
	if soon := r.event.now.Add(time.Second); next.Before(soon) {
		r.nextTimeout = soon // this is a full scan, so run it at most once per second
	}
}

// isUnreliable reports whether w is unresponsive or recently timed out fetching a replica.
func (r *replicas) isUnreliable(w *worker) bool {
	return !r.isResponsive(w) ||
		(!w.lastReplicaTimeout.IsZero() && r.event.now.Sub(w.lastReplicaTimeout) < stallCooldown)
}

// recipientQueue orders running workers by ascending memory usage. It is filled at most
// once per event.
type recipientQueue struct {
	event  uint64               // event count at the last refill
	filled clock.Time           // time of that refill
	heap   heap.Heap[recipient] // best recipient first
}

// recipient is a worker that can receive replicas.
type recipient struct {
	worker     *worker
	unreliable bool  // used only as a last resort
	memory     int64 // in bytes, including its pending replicas
	position   int   // index in the worker list, used to break ties
}

func (a recipient) less(b recipient) bool {
	switch {
	case a.unreliable != b.unreliable:
		return b.unreliable
	case a.memory != b.memory:
		return a.memory < b.memory
	}
	return a.position < b.position
}

// refill fills the queue, unless it was already filled during the current event.
func (q *recipientQueue) refill(r *replicas, among []*worker) {
	if q.event == r.event.count {
		return
	}

	q.event = r.event.count
	q.filled = r.event.now

	recipients := q.heap.Items()[:0]
	for i, w := range among {
		if w.acceptsTasks() {
			recipients = append(recipients, recipient{w, r.isUnreliable(w), r.memoryWithIncoming(w), i})
		}
	}

	q.heap = heap.New(recipient.less)
	q.heap.Fill(recipients)
}

// allRecipients returns the queue of all running workers. A large cluster reuses it for several events,
// so it may lack the newest workers until requestUpTo runs out of others.
func (r *replicas) allRecipients() *recipientQueue {
	if r.event.now.Sub(r.recipients.filled).Abs() >= SweepInterval(len(r.workers.list)) {
		r.recipients.refill(r, r.workers.list)
	}
	return &r.recipients
}

// requestUpTo asks up to n workers from q to fetch a replica of t, skipping workers that
// already hold or are fetching one. It returns the number of requests made.
func (r *replicas) requestUpTo(q *recipientQueue, t *task, n int, by *operation) (requested int) {
	if !t.canBeCopied() {
		return 0
	}

	r.markHolders(t)

	var tried []recipient
	for requested < n && q.heap.Len() > 0 {
		next := q.heap.Pop()
		if !next.worker.acceptsTasks() { // stopped after the queue was filled
			continue
		}

		if next.worker.holderMark != r.lastHolderMark {
			r.request(t, next.worker, by)
			next.memory += r.sizeOf(t)
			requested++
		}
		tried = append(tried, next)
	}

	for _, x := range tried {
		q.heap.Push(x)
	}

	// The queue dates from an earlier event, so newer workers may be missing from it.
	if requested < n && q == &r.recipients && q.event != r.event.count {
		q.refill(r, r.workers.list)
		requested += r.requestUpTo(q, t, n-requested, by)
	}
	return requested
}

// markHolders sets holderMark to lastHolderMark on every worker that holds t, is fetching
// it or cannot read it.
func (r *replicas) markHolders(t *task) {
	r.lastHolderMark++
	for i := range t.whoHas.len() {
		t.whoHas.at(i).holderMark = r.lastHolderMark
	}

	if t.is(flagReplicating) {
		for _, p := range r.pending[t] {
			p.recipient.holderMark = r.lastHolderMark
		}
	}

	if t.is(flagUnreadable) {
		for _, a := range t.rare.unreadableOn {
			if w := r.workers.byAddress[a]; w != nil {
				w.holderMark = r.lastHolderMark
			}
		}
	}
}

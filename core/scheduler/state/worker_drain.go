package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/sdk/wire"
)

// There is one way to take a worker out of service, Retire. It serves retire_workers, scaling down, lifetimes, a
// worker's own Drain, rolling restarts, and a nanny's replacement of a worker that leaks memory or switches its
// Python environment. worker_lifecycle.go says what happens if the worker loses its connection meanwhile.

// drainState holds a worker's part in drains and replacements.
type drainState struct {
	operations   int        // number of running Retire operations for this worker
	statusBefore string     // when the first of them began; assumed again if the last one fails
	stimulus     string     // of that operation
	lostKeys     []wire.Key // only copies that the worker took with it, set by its removal during a drain

	// New shuffles avoid the worker until then, or they could postpone its drain forever. Set with OperationInShuffle.
	postponedUntil clock.Time

	replacement replacementKind // set by beginReplacement, and cleared by CancelReplacement
	leak        string          // what the worker leaked, for the history; set with replacedForLeak
	sharesName  bool            // since beginReplacement, its name may be indexed under another worker, or not at all

	// A nanny starts the new process early if no other worker can take the results. These point from each to the other,
	// from the successor's registration until either has left or the replacement is cancelled.
	successor, predecessor *worker
}

// replacementKind says why a worker's nanny is replacing it.
type replacementKind uint8

const (
	noReplacement replacementKind = iota
	replacedForLeak
	replacedForSwitch
)

// isRetiring reports whether w is draining in order to leave without a successor.
func (w *worker) isRetiring() bool { return w.duty == Draining && w.drain.replacement == noReplacement }

// DrainReason says why a worker is draining, or returns "".
func (m *Machine) DrainReason(address string) string {
	w := m.workers.byAddress[address]
	switch {
	case w == nil || w.duty != Draining:
		return ""
	case w.drain.replacement == replacedForLeak:
		return "a memory leak"
	case w.drain.replacement == replacedForSwitch:
		return "a new Python process"
	case w.drain.stimulus == "reload":
		return "a reload"
	case w.drain.stimulus == "restart-workers":
		return "a restart"
	}
	return "its retirement"
}

// recordLoss records that the worker's removal has dropped the last copy of t.
func (d *drainState) recordLoss(t *task) {
	if d.operations > 0 && !t.is(flagActor) {
		d.lostKeys = append(d.lostKeys, t.key)
	}
}

// maxPauseWait is how long a retirement waits for paused or newly joined workers when no
// other worker can take its results. Most pauses last only a few seconds, until the
// worker has spilled to disk.
const maxPauseWait = 10 * time.Second

// maxPostponement is how long after OperationInShuffle the next Retire is expected.
const maxPostponement = 10 * time.Second

// Retire drains a worker so that the caller can close it. The worker receives no new
// tasks, its unstarted tasks move to other workers, its running tasks are allowed to
// finish, and results held only by this worker are copied elsewhere. If the results
// cannot be copied or the worker hosts actors, it stays in the cluster and its previous
// status is restored.
type Retire struct {
	ID      int64
	Address string

	// Leaves indicates that the worker will exit regardless of the outcome, so results
	// are saved on a best-effort basis.
	Leaves  bool
	Timeout time.Duration

	// AbandonsWork indicates that the worker's running tasks and actors are given up immediately.
	AbandonsWork bool

	// Restarts indicates that only a value that cannot be recomputed keeps the worker. Tasks are awaited and results
	// copied as usual, but the rest is given up with the actors, and listed in OperationResult.Interrupted.
	Restarts bool

	// KeepsShuffles waits for the worker's shuffles, which its exit would restart. While it has partitions, it must
	// still take their output tasks, so the result is OperationInShuffle.
	KeepsShuffles bool

	// WhileCopying extends the deadline by another Timeout whenever it expires, provided
	// that at least one result was copied during the previous period.
	WhileCopying bool

	// Replaced indicates that the worker's nanny is about to replace it because it leaks
	// memory or switches environments. A leaking worker stays paused, so its queued tasks are not awaited, and neither are
	// paused peers, which probably leak too. If its results have nowhere to go, the nanny
	// starts a successor under the same name and retires the worker again. The successor
	// receives no tasks until the worker has left, so that it has room for the results.
	Replaced bool

	// Binding is the successor's environment if the replacement is a switch.
	Binding string

	StimulusID string
}

func (e Retire) apply(m *Machine) {
	r := &retireOperation{Retire: e}
	if w := m.workers.byAddress[e.Address]; w != nil && e.Replaced && !e.Leaves {
		w.python.askedFor = cmp.Or(e.Binding, w.python.askedFor) // a crash may have lost the record of the request
		r.refusal = m.resumeSwitch(w)
	}
	m.operations.add(e.ID, e.Timeout, r)
}

// ResumeRetired returns a successfully retired worker to service when it will not be
// closed after all.
type ResumeRetired struct {
	Address    string
	StimulusID string
}

func (e ResumeRetired) apply(m *Machine) {
	if w := m.workers.byAddress[e.Address]; w != nil && w.drain.operations == 0 && w.isRetiring() {
		m.placement.setDraining(w, false, e.StimulusID)
	}
}

// retireOperation handles Retire.
type retireOperation struct {
	Retire
	worker         *worker    // set by start, and replaced if the same process registers again
	refusal        string     // why it must not start
	copied         int        // number of replicas that have arrived
	copiedBefore   int        // value of copied when the deadline was last extended
	incomplete     bool       // more replicas are needed than the operation could request
	changed        bool       // the results must be rechecked
	workersVersion uint64     // workerIndex.version at the last check
	replicasAdded  uint64     // worker.replicasAdded at the last check
	stuckSince     clock.Time // when some results were first left without a possible recipient; zero otherwise
}

func (r *retireOperation) isShared() bool { return true }

func (r *retireOperation) cancel(q *operationQueue, op *operation) {
	if !r.followRegistration(q, op) {
		r.finishWithoutWorker(q, op)
		return
	}
	r.keepWorker(q, op, OperationResult{Status: OperationTimeout, Reason: "retirement was cancelled for " + r.Address})
}

func (r *retireOperation) start(q *operationQueue, op *operation) {
	r.worker = q.workers.byAddress[r.Address]
	if r.worker == nil {
		q.finish(op, OperationResult{Status: OperationWorkerGone, Reason: "no worker with address " + r.Address})
		return
	}

	if r.refusal != "" {
		q.finish(op, OperationResult{Status: OperationNoRecipients, Reason: r.refusal})
		return
	}

	if r.KeepsShuffles && q.shuffles.hasPartitionsOn(r.worker) {
		r.worker.drain.postponedUntil = q.event.now.Add(maxPostponement)
		q.finish(op, OperationResult{Status: OperationInShuffle})
		return
	}

	q.retirements.Add(op, r.Address)
	r.begin(q, op)
}

// begin puts the worker on draining duty.
func (r *retireOperation) begin(q *operationQueue, op *operation) {
	r.worker.drain.operations++

	// A second drain would find the status that the first one set, and must not restore that.
	if r.worker.drain.operations == 1 {
		r.worker.drain.statusBefore = r.worker.status
		r.worker.drain.stimulus = r.StimulusID
	}

	if r.Replaced {
		q.beginReplacement(r.worker)
	} else {
		q.placement.setDraining(r.worker, true, r.StimulusID)
		q.stealing.recall(r.worker)
	}

	// Defer the check to the end of the event, so that concurrent retirements all see
	// that their workers cannot take each other's results.
	q.scheduleCheckOne(op)
	q.scheduleCheck()
}

func (r *retireOperation) replicaFinished(q *operationQueue, op *operation, p *pendingReplica) {
	if p.succeeded {
		r.copied++
		if r.dropsCopied() && q.replicas.hasEnough(p.task) && q.replicas.canDrop(p.task, r.worker) {
			q.replicas.drop(p.task, r.worker) // makes room to unspill the remaining results for copying
		}
	} else {
		r.changed = true // another recipient must be found
	}

	if op.pendingReplicas == 0 || ((r.changed || r.incomplete) && op.replicaBudget() > 0) {
		q.scheduleCheckOne(op)
	}
}

// dropsCopied reports whether the worker gives up the results that others have taken. In a switch it
// keeps them, because a failed switch stops the successor.
func (r *retireOperation) dropsCopied() bool { return r.worker.drain.replacement != replacedForSwitch }

// scheduleRetirementCheck schedules a recheck of w's retirement at the end of the event.
func (q *operationQueue) scheduleRetirementCheck(w *worker) {
	if w.drain.operations == 0 {
		return
	}

	for _, op := range q.retirements[w.address] {
		if r, ok := op.handler.(*retireOperation); ok && r.worker == w {
			r.changed = true
			q.scheduleCheckOne(op)
		}
	}
}

// unchanged reports whether a recheck can be skipped because replicas are pending and
// neither the workers nor this worker's results have changed.
func (r *retireOperation) unchanged(q *operationQueue, op *operation) bool {
	canRequestMore := r.incomplete && op.replicaBudget() > 0
	sameWorkers := r.workersVersion == q.workers.version
	sameResults := !r.changed && r.replicasAdded == r.worker.replicasAdded
	same := op.pendingReplicas > 0 && !canRequestMore && sameWorkers && sameResults

	r.workersVersion = q.workers.version
	r.replicasAdded = r.worker.replicasAdded
	r.changed = false
	return same
}

// followRegistration reports whether the worker is still in the cluster. If the same process has registered again, it
// has brought its results along, so the drain must go on instead of counting the old registration as gone.
func (r *retireOperation) followRegistration(q *operationQueue, op *operation) bool {
	old := r.worker
	if old.isRegistered() {
		return true
	}

	again := q.workers.byAddress[r.Address]
	if again == nil || !again.isSameProcess(old) || r.Replaced { // a nanny asks again by itself
		return false
	}

	old.drain.operations--
	r.worker = again
	r.changed = true
	r.begin(q, op)
	if again.drain.statusBefore == statusRetiring { // it registered with the status that this drain gave it
		again.drain.statusBefore = old.drain.statusBefore
	}
	return true
}

// finishWithoutWorker ends a drain whose worker was removed first, and names the results that were lost with it.
func (r *retireOperation) finishWithoutWorker(q *operationQueue, op *operation) {
	result := OperationResult{Status: OperationWorkerGone, Reason: "the worker left the cluster", Copied: r.copied}
	if lost := r.worker.drain.lostKeys; len(lost) > 0 {
		result.Keys = lost
		result.Reason += fmt.Sprintf(" with results that had no other replica (%d in total, such as %v)", len(lost), lost[0])
	}
	r.finish(q, op, result)
}

// check advances the drain. It requests the missing replicas, and then succeeds, fails or keeps waiting.
func (r *retireOperation) check(q *operationQueue, op *operation) {
	if !r.followRegistration(q, op) {
		r.finishWithoutWorker(q, op)
		return
	}

	if r.worker.actors > 0 && !r.Leaves && !r.Replaced && !r.AbandonsWork && !r.Restarts {
		r.keepWorker(q, op, OperationResult{Status: OperationNoRecipients, Reason: fmt.Sprintf(
			"it hosts %d actors, which cannot be moved; release their futures first", r.worker.actors)})
		return
	}

	// A shuffle that was planned before the drain began can start after it.
	if r.KeepsShuffles && q.shuffles.hasPartitionsOn(r.worker) {
		r.keepWorker(q, op, OperationResult{Status: OperationInShuffle})
		return
	}

	// A successor that is still starting cannot take results yet, so they would wrongly count as stuck.
	successor := r.worker.drain.successor
	if r.unchanged(q, op) || (successor != nil && successor.duty == Starting) {
		return
	}

	if r.Replaced && !r.Leaves { // a recipient that has paused would keep the worker waiting
		q.replicas.cancelWhere(func(p *pendingReplica) bool {
			return p.operation == op && p.recipient.isShortOfMemory() && p.recipient != successor
		})
	}

	copying, stuck := r.moveReplicas(q, op)
	if len(stuck) == 0 {
		r.stuckSince = 0
	} else if r.stuckSince.IsZero() {
		r.stuckSince = q.event.now
	}

	// Charge the event's budget for the searches of all workers below.
	if len(stuck) > 0 {
		q.budget -= len(q.workers.list) / 10
	}

	paused := len(stuck) > 0 && slices.ContainsFunc(q.workers.list, (*worker).isShortOfMemory)
	isComing := func(w *worker) bool { return w.contact == Absent || w.duty == Starting }

	// A replacement does not wait for other workers, since its nanny can start a successor to take the results.
	mayRunSoon := len(stuck) > 0 && r.worker.drain.replacement == noReplacement &&
		(paused || slices.ContainsFunc(q.workers.list, isComing))

	// A worker that is replaced for a leak stays paused, so its waiting tasks would never finish.
	staysPaused := r.Replaced && r.worker.isShortOfMemory()
	runsTasks := r.worker.hasTasksToFinish() && !r.AbandonsWork && !staysPaused && !r.worker.isHung(q.event.now, r.Leaves)
	busy := copying > 0 || runsTasks || (r.KeepsShuffles && q.shuffles.includes(r.worker))

	if mayRunSoon && q.event.now.Sub(r.stuckSince) < maxPauseWait {
		return // wait for a paused or new worker that can take the results
	}

	// A restart would give the results up, so it waits for as long as it may.
	if len(stuck) > 0 && r.Restarts && q.expectsWorker() {
		return
	}

	stuck = r.mustKeep(q, stuck)
	switch {
	case len(stuck) > 0 && !(r.Leaves && busy): // a worker that leaves anyway first saves what it can
		reason := "no other running worker can take them"
		if t := q.tasks.Get(stuck[0]); t.is(flagUnreadable) {
			reason = "no other worker could read them: " + t.rare.readError
		} else if paused {
			reason = "the workers that could take them are paused because their memory is full"
		}
		r.keepWorker(q, op, keepsResults(OperationNoRecipients, stuck, reason))
	case !busy:
		r.succeed(q, op)
	}
}

// moveReplicas drops the results that other workers hold and copies the rest. It returns
// the number of results being copied and the keys that no worker can take.
func (r *retireOperation) moveReplicas(q *operationQueue, op *operation) (copying int, stuck []wire.Key) {
	room := op.replicaBudget()
	r.incomplete = false
	q.budget -= len(r.worker.hasWhat)
	isGivenUp := r.givenUp()
	stable := q.replicas.stableRecipient()

	for _, t := range slices.Backward(r.worker.hasWhat) { // dropping a replica removes it from hasWhat
		if stable != nil && !stable.hasRoomFor(q.sizeOf(t)) {
			stable = q.replicas.stableRecipient() // the earlier requests may have filled it
		}
		needsStableReplica := stable != nil && stable.hasRoomFor(q.sizeOf(t)) && q.needsStableReplica(t)
		switch {
		case t.is(flagActor), isGivenUp(t): // cannot be copied
		case !needsStableReplica && q.replicas.hasEnough(t):
			if r.dropsCopied() && q.replicas.canDrop(t, r.worker) {
				q.replicas.drop(t, r.worker)
			}
		case q.replicas.incomingReplicas(t) > 0, q.replicas.awaitsConfirmation(t):
			copying++
		case room == 0: // a later check requests it
			copying++
			r.incomplete = true
		// Try the successor, then any running worker, and as a last resort a paused one. Those may be waiting for
		// another result of a frozen process, and fetch only one batch at a time from each peer.
		case q.replicas.requestFrom(r.worker.drain.successor, t, op),
			needsStableReplica && q.replicas.requestFrom(stable, t, op),
			!r.worker.python.switching.isFrozen() && q.replicas.requestUpTo(q.replicas.allRecipients(), t, 1, op) > 0,
			r.Leaves && q.replicas.requestPaused(t, op):
			copying++
			room--
		case t.activeReplicas() == 0:
			stuck = append(stuck, t.key)
		}
	}

	return copying, stuck
}

// wantedReplicas returns the number of replicas required on the remaining workers: the replica
// target, capped at the number of running workers.
func (r *replicas) wantedReplicas(t *task) int {
	n := t.replicaTarget()
	if n > 1 {
		n = max(1, min(n, r.workers.countRunning()))
	}
	return n
}

// hasEnough reports whether the wanted replicas are confirmed on responsive workers that are not leaving.
func (r *replicas) hasEnough(t *task) bool {
	missing := r.wantedReplicas(t)
	for w := range t.confirmedHolders {
		if w.isStaying() && r.isResponsive(w) {
			missing--
		}
		if missing <= 0 {
			break
		}
	}
	return missing <= 0
}

// awaitsConfirmation reports whether a responsive worker that is not leaving has yet to confirm its copy of t.
func (r *replicas) awaitsConfirmation(t *task) bool {
	for i := range t.whoHas.len() {
		if w := t.whoHas.at(i); w.isClaiming(t.key) && w.isStaying() && r.isResponsive(w) {
			return true
		}
	}
	return false
}

// activeReplicas returns the number of confirmed replicas on workers that are not leaving, whether
// or not they are responsive.
func (t *task) activeReplicas() (n int) {
	for w := range t.confirmedHolders {
		if w.isStaying() && w.contact == Connected {
			n++
		}
	}
	return n
}

// requestFrom asks w, which may be nil, to fetch a replica of t unless it has one or cannot read it.
func (r *replicas) requestFrom(w *worker, t *task, op *operation) bool {
	if w == nil || !w.isStaying() || !t.canBeCopied() {
		return false
	}

	r.markHolders(t)
	if w.holderMark == r.lastHolderMark {
		return false
	}

	r.request(t, w, op)
	return true
}

// maxSavedByPaused is the size of the largest result that a paused worker is asked to fetch.
const maxSavedByPaused = 1 << 20

// requestPaused asks a paused worker to fetch a small result that would otherwise be lost
// because no worker is running. Dask workers are excluded because they do not fetch while
// paused, and so are workers above 90% of their memory limit.
func (r *replicas) requestPaused(t *task, op *operation) bool {
	if r.sizeOf(t) > maxSavedByPaused {
		return false
	}

	r.markHolders(t)

	var best *worker
	for _, w := range r.workers.list {
		limit := w.registration.MemoryLimit
		hasRoom := limit <= 0 || w.memory().Process+w.incomingBytes+r.sizeOf(t) <= limit/10*9
		mayFetch := w.isShortOfMemory() && w.isStaying() && hasRoom && !w.isDaskWorker() &&
			w.holderMark != r.lastHolderMark && !r.isUnreliable(w)
		if mayFetch && (best == nil || w.incomingBytes < best.incomingBytes) {
			best = w
		}
	}

	if best != nil {
		r.request(t, best, op)
	}
	return best != nil
}

// incomingReplicas returns the number of pending replicas on workers that are not leaving.
func (r *replicas) incomingReplicas(t *task) (n int) {
	if t.is(flagReplicating) {
		for _, p := range r.pending[t] {
			if p.recipient.isStaying() {
				n++
			}
		}
	}
	return n
}

// timedOut finishes the retirement when its deadline expires. The worker is kept if it
// holds the only replica of any result, or has tasks that a switch lets finish. Other tasks
// that are still running on it restart elsewhere.
func (r *retireOperation) timedOut(q *operationQueue, op *operation) {
	if !r.followRegistration(q, op) {
		r.finishWithoutWorker(q, op)
		return
	}

	var unsaved []wire.Key
	isGivenUp := r.givenUp()
	for _, t := range r.worker.hasWhat {
		if !t.is(flagActor) && t.activeReplicas() == 0 && !isGivenUp(t) {
			unsaved = append(unsaved, t.key)
		}
	}

	if len(unsaved) > 0 && r.WhileCopying && r.copied > r.copiedBefore {
		r.copiedBefore = r.copied
		op.deadline = q.event.now.Add(op.timeout)
		return
	}

	unsaved = r.mustKeep(q, unsaved)
	if len(unsaved) > 0 {
		r.keepWorker(q, op, keepsResults(OperationTimeout, unsaved,
			fmt.Sprintf("they could not be copied within %v", op.timeout)))
		return
	}

	if n := len(r.worker.processing); r.worker.hasTasksToFinish() && r.worker.drain.replacement == replacedForSwitch {
		r.keepWorker(q, op, OperationResult{Status: OperationTimeout, Reason: fmt.Sprintf("it is still running %d tasks", n)})
		return
	}
	r.succeed(q, op)
}

// keepsResults returns the outcome of a retirement in which closing the worker would lose
// results.
func keepsResults(status string, keys []wire.Key, reason string) OperationResult {
	return OperationResult{Status: status, Keys: keys, Reason: fmt.Sprintf(
		"it holds results with no other replica (%d in total, such as %v), and %s", len(keys), keys[0], reason)}
}

// keepWorker finishes the retirement and restores the worker's previous status.
func (r *retireOperation) keepWorker(q *operationQueue, op *operation, result OperationResult) {
	result.Copied = r.copied
	r.finish(q, op, result)
	if s := r.worker.python.switching; s != nil && len(result.Keys) > 0 {
		s.unsaved = result.Reason
	}

	// Another drain may still be running, and a replacement ends only with CancelReplacement.
	if r.worker.drain.operations == 0 && !r.Replaced {
		q.placement.setDraining(r.worker, false, r.StimulusID)
	}
}

func (r *retireOperation) succeed(q *operationQueue, op *operation) {
	result := OperationResult{Status: OperationOK, Copied: r.copied}
	if r.Restarts {
		result.Interrupted = r.worker.remainingWork()
	}
	r.finish(q, op, result)
}

func (r *retireOperation) finish(q *operationQueue, op *operation, result OperationResult) {
	q.retirements.Remove(op, r.Address)
	r.worker.drain.operations--
	q.finish(op, result)
}

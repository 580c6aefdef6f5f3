package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/state/failure"
	"github.com/gdask/gdask/sdk/wire"
)

// An input is unreadable on a worker that cannot fetch it, because the holder cannot
// serialize it or deserializing raises an exception. Its dependents run on a worker that
// holds it, without using up a retry, and fail only if that is not possible.
//
// A gdask worker fails the task and names the input in its report. A Dask worker reports
// the input as failed and leaves its tasks waiting. That report is imprecise: all values
// in a request fail together, and the worker then reuses the connection, so the next
// request fails too regardless of its contents. The scheduler therefore has the worker
// refetch failed inputs in smaller batches, until an input fails on its own.

const (
	// maxFetches is the maximum number of times a worker is asked to refetch an input on
	// its own.
	maxFetches = 10

	// maxKeysPerFetch is the maximum size of a refetch batch. Batches grow to this
	// size as they succeed.
	maxKeysPerFetch = 1024

	// fetchTimeout is how long a refetch may take, on top of four times the expected
	// transfer time, before it is retried.
	fetchTimeout = time.Minute

	// maxFailedReaders is the number of workers that can fail to read a result before no
	// more are asked to copy it.
	maxFailedReaders = 3
)

// failedInputs tracks the inputs that a worker reported as failed. They are refetched in
// batches that shrink after a failure and grow after a success, which quickly isolates a
// few bad inputs among many.
type failedInputs struct {
	byKey     map[wire.Key]*failedInput // all inputs that are tracked
	waiting   []*failedInput            // inputs not currently requested
	requested []*failedInput            // current batch
	deadline  clock.Time                // deadline of the current batch
	nextSize  int                       // size of the next batch

	latest *wire.TaskErred // most recent report
	count  int             // number of reports for the same request as latest
}

// failedInput is one input that a worker could not fetch.
type failedInput struct {
	key        wire.Key
	refetching bool            // a refetch is in progress
	failure    *wire.TaskErred // most recent failure
	alone      *wire.TaskErred // most recent failure of a request for this input alone
	fetches    int             // number of single-input refetches requested
}

// addReport records a failure report. A request is only known to have been for a single input
// once a report for a different request arrives.
func (f *failedInputs) addReport(e *wire.TaskErred) {
	if f.latest != nil && f.latest.StimulusID == e.StimulusID {
		f.count++
	} else {
		if input := f.byKey[f.latestKey()]; input != nil && f.count == 1 && !isDesyncError(f.latest) {
			input.alone = f.latest
		}
		f.count = 1
	}

	f.latest = e
	f.nextSize = 1

	input := f.byKey[e.Key]
	if input == nil {
		input = &failedInput{key: e.Key}
		if f.byKey == nil {
			f.byKey = map[wire.Key]*failedInput{}
		}
		f.byKey[e.Key] = input
		f.waiting = append(f.waiting, input)
	}

	input.failure = e
	input.refetching = false
}

func (f *failedInputs) latestKey() wire.Key {
	if f.latest == nil {
		return ""
	}
	return f.latest.Key
}

// isDesyncError reports whether a request failed only because the previous request on the
// same connection did. In that case the holder is still waiting for an acknowledgment of
// the earlier values, and fails when it receives the new request instead.
func isDesyncError(e *wire.TaskErred) bool {
	return strings.HasPrefix(e.ExceptionText, "AssertionError({'op': ")
}

// isUnreadable reports whether the failures so far show that the worker cannot read the input.
func (x *failedInput) isUnreadable() bool {
	return x.fetches >= maxFetches || (x.fetches > 0 && !x.refetching && x.alone != nil && !isDesyncError(x.failure))
}

// blameInput handles a report that t did not run because w could not read one of its
// inputs. It returns false if the report is an ordinary failure of t.
func (m *Machine) blameInput(t *task, w *worker, e *wire.TaskErred) bool {
	input := m.tasks.Get(e.FailedTask)
	if input == nil || input.state != Memory || !t.dependsOn(input) {
		return false
	}

	// The only copy is on w itself, so no transfer failed and no other worker would do better.
	if input.whoHas.len() == 1 && input.whoHas.at(0) == w {
		return false
	}

	m.replicas.remove(input, w) // a copy that w cannot deserialize
	m.markUnreadable(input, w, e)
	return true
}

// inputFailed handles a report that w could not fetch a result from another worker.
func (m *Machine) inputFailed(w *worker, e *wire.TaskErred) {
	t := m.tasks.Get(e.Key)
	if t == nil || t.state != Memory || t.whoHas.find(w) != nil {
		return
	}
	w.failedInputs.addReport(e)
	m.fetchFailedInputs(w)
}

// fetchFailedInputs asks w to refetch its next batch of failed inputs, unless a batch is
// already in progress.
func (m *Machine) fetchFailedInputs(w *worker) {
	f := &w.failedInputs
	if len(f.byKey) == 0 {
		return
	}

	// Remove from the batch the inputs that have failed again or are no longer needed. The next batch waits for the
	// rest.
	f.requested = slices.DeleteFunc(f.requested, func(input *failedInput) bool {
		if !input.refetching {
			f.waiting = append(f.waiting, input)
			return true
		}
		return m.isSettled(w, input)
	})
	if len(f.requested) > 0 && m.event.now.Before(f.deadline) {
		return
	}

	f.waiting = append(f.waiting, f.requested...)
	f.requested = f.requested[:0]

	// Form the next batch. This is also where an input is finally judged unreadable.
	for len(f.waiting) > 0 && len(f.requested) < max(f.nextSize, 1) {
		input := f.waiting[0]
		f.waiting = f.waiting[1:]

		switch {
		case m.isSettled(w, input):
		case input.isUnreadable():
			delete(f.byKey, input.key)
			m.markUnreadable(m.tasks.Get(input.key), w, cmp.Or(input.alone, input.failure))
		default:
			f.requested = append(f.requested, input)
		}
	}

	m.requestFetch(w)
}

// isSettled reports whether a failed input has arrived or is no longer needed, and stops
// tracking it if so.
func (m *Machine) isSettled(w *worker, input *failedInput) bool {
	t := m.tasks.Get(input.key)
	here := t != nil && (t.whoHas.find(w) != nil || t.processingOn == w)
	if !here && t != nil && t.state == Memory && (t.isUsedOn(w) || m.replicas.pendingOn(t, w) != nil) {
		return false
	}
	if !here {
		m.freeKey(w, input.key)
	}

	delete(w.failedInputs.byKey, input.key)
	return true
}

// requestFetch asks w to fetch the current batch.
func (m *Machine) requestFetch(w *worker) {
	f := &w.failedInputs
	if len(f.requested) == 0 {
		return
	}

	msg := &wire.AcquireReplicas{StimulusID: "fetch-failed-inputs"}
	nbytes := int64(0)
	for _, input := range f.requested {
		t := m.tasks.Get(input.key)
		input.refetching = true
		if len(f.requested) == 1 {
			input.fetches++
		}

		nbytes += m.sizeOf(t)
		msg.WhoHas = append(msg.WhoHas, wire.KeyAddress{Key: input.key, Addresses: t.addresses()})
		msg.Nbytes = append(msg.Nbytes, wire.KeySize{Key: input.key, Nbytes: m.sizeOf(t)})

		// Otherwise the worker forgets the holders when it retries, and only asks for
		// them again a second later.
		m.freeKey(w, input.key)
	}

	m.output.sendToWorker(w, msg)
	transfer := time.Duration(float64(min(nbytes, maxNbytes)) / m.workers.bandwidth * float64(time.Second))
	f.deadline = m.event.now.Add(fetchTimeout + 4*min(transfer, time.Hour))

	// addReport resets the size to 1 if this batch fails.
	f.nextSize = min(2*len(f.requested), maxKeysPerFetch)
}

// markUnreadable records that w cannot read t's result. Dependents assigned to w are
// moved elsewhere or failed, and queued dependents are assigned.
func (m *Machine) markUnreadable(t *task, w *worker, e *wire.TaskErred) {
	if !t.is(flagUnreadable) {
		t.set(flagUnreadable)
		m.tasks.unreadable++
	}

	rare := t.rareFields()
	if !slices.Contains(rare.unreadableOn, w.address) {
		rare.unreadableOn = append(rare.unreadableOn, w.address)
	}
	rare.readError = e.ExceptionText

	if p := m.replicas.pendingOn(t, w); p != nil {
		m.replicas.finish(p, false)
	}

	m.freeKey(w, t.key)

	for i := range t.dependents {
		d := t.dependents[i].task
		if d.state == Queued { // the queue would hand it to any available worker
			m.transitions.recommend(d, Processing)
		}
		if d.processingOn != w {
			continue
		}

		// Releasing the dependent places it again, and placeAtReader then chooses that worker.
		if m.placement.readerFor(d) != nil {
			m.transitions.recommend(d, Released)
			continue
		}
		if m.awaitHolder(d, t) {
			continue
		}

		m.taskFailed(d, w, failure.InputUnreadable(d.key, t.key, w.address, d.holderRejectionReason(t), e))
		m.freeKey(w, d.key) // the task is still waiting on w
	}
}

// holderRejectionReason explains why t cannot run on a worker that holds its unreadable input.
func (t *task) holderRejectionReason(input *task) string {
	if input.whoHas.len() == 0 {
		return "no worker holds the input"
	}

	holder := input.whoHas.at(0)
	reason := "that worker is " + holder.describeLifecycle()
	if i := slices.IndexFunc(t.dependencies, func(e edge) bool { return !holder.canRead(e.task) }); i >= 0 {
		reason = fmt.Sprintf("it also needs %v, which cannot be sent there; create both inputs on the same worker",
			t.dependencies[i].task.key)
	} else if !t.restrictions.allows(holder) {
		reason = "its restrictions exclude that worker; allow that worker, or use an input that can be serialized"
	}
	return fmt.Sprintf("the task cannot run on %s, which holds the input, because %s", holder.address, reason)
}

// clearUnreadable clears the read failures of a result that is no longer in memory, since
// a recomputed result may be readable.
func (ix *taskIndex) clearUnreadable(t *task) {
	t.clear(flagUnreadable)
	t.rare.unreadableOn = nil
	t.rare.readError = ""
	ix.unreadable--
}

// canRead reports whether w holds t's result or may be able to fetch it.
func (w *worker) canRead(t *task) bool {
	return !t.is(flagUnreadable) || t.whoHas.find(w) != nil ||
		(len(t.rare.unreadableOn) < maxFailedReaders && !slices.Contains(t.rare.unreadableOn, w.address))
}

// canBeCopied reports whether it may be possible to replicate the result to another worker.
func (t *task) canBeCopied() bool {
	return !t.is(flagActor) && !(t.is(flagUnreadable) && len(t.rare.unreadableOn) >= maxFailedReaders)
}

// unsafeInputs returns the number of t's inputs that w would have to fetch and that a
// worker has already failed to read.
func (t *task) unsafeInputs(w *worker) (n int) {
	for i := range t.dependencies {
		if d := t.dependencies[i].task; d.is(flagUnreadable) && d.whoHas.find(w) == nil {
			n++
		}
	}
	return n
}

// placeAtReader assigns a task that has an unreadable input. It returns false if t has no
// such input or if no worker is preferable.
func (p *placement) placeAtReader(t *task) bool {
	if !slices.ContainsFunc(t.dependencies, func(e edge) bool { return e.task.is(flagUnreadable) }) {
		return false
	}

	w := p.readerFor(t)
	if w == nil {
		return false
	}

	p.assign(t, w)
	return true
}

// readerFor returns the best worker for a task with unreadable inputs, preferring workers
// that already hold them. It returns nil if no worker can read all of the inputs.
func (p *placement) readerFor(t *task) *worker {
	if w := p.bestReader(t, (*worker).isStaying); w != nil {
		return w
	}

	// A retiring holder cannot hand over the inputs. It either stays, or leaves and has
	// them recomputed elsewhere.
	return p.bestReader(t, func(w *worker) bool { return w.isRetiring() && t.unsafeInputs(w) == 0 })
}

// bestReader returns the eligible worker with the fewest unsafe inputs to fetch and, among equals, the least busy.
func (p *placement) bestReader(t *task, eligible func(*worker) bool) (best *worker) {
	for _, w := range p.workers.list {
		if !eligible(w) || !t.restrictions.allows(w) ||
			slices.ContainsFunc(t.dependencies, func(e edge) bool { return !w.canRead(e.task) }) {
			continue
		}
		if best == nil {
			best = w
			continue
		}

		byInputs := cmp.Compare(t.unsafeInputs(w), t.unsafeInputs(best))
		if cmp.Or(byInputs, compareSlotsPerThread(w, best)) < 0 {
			best = w
		}
	}
	return best
}

// check verifies that each failed input is listed exactly once and that a refetch is in
// progress.
func (f *failedInputs) check(w *worker, report reportFunc) {
	if len(f.byKey) != len(f.waiting)+len(f.requested) || (len(f.waiting) > 0 && len(f.requested) == 0) {
		report("failed inputs are not being refetched by "+w.address, "")
	}
}

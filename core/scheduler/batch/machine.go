// Package batch implements the batches of `gdask submit` as a pure state machine, and
// defines the requests that concern them.
//
// A batch is one definition and a list of items. The machine creates ordinary tasks for only
// a window of the items, so an item costs no memory until it has run. Each attempt has its
// own key. The scheduler's journal knows nothing of these tasks: after a restart, workers
// report the attempts that they are running or have finished, and the machine starts no
// others until they have.
//
// A job script on Slurm needs no workers. Its attempts are Slurm jobs, which the journal records; see slurmjobs.go.
package batch

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/wire"
)

// MaxAge is how long a batch and its output are kept after it has settled.
const MaxAge = 7 * 24 * time.Hour

// Machine holds all batches. It performs no I/O and must be owned by a single goroutine.
type Machine struct {
	batches      map[int64]*batch
	byName, byID map[string]*batch
	unnamed      map[string]*batch // the latest batch without a name, by its fingerprint
	last         int64             // highest number so far
	environments map[string]*environment
	feeding      []*batch // batches that may have tasks to start
	delaying     []*batch // batches that may have delayed retries
	waiting      int      // batches whose tasks wait for another batch that can still succeed
	withJobs     []*batch // batches that have their own jobs, and may need the driver
	hasHeld      bool     // HoldEarlierJobs has taken effect
	out          Output
}

// environment is shared by batches, since workflow engines submit thousands from one process.
type environment struct {
	data  []byte
	users int
}

// Output holds what the caller must do, in the order of the fields.
type Output struct {
	Stop     []wire.Key // see state.StopBatchTasks
	Withdraw []wire.Key // see state.WithdrawBatchTasks
	Release  []Release

	// Writes must be on disk before Records, which must be appended to the journal as one group.
	Writes  []Write
	Records []record.Record
	Expired []int64 // batches whose output must be deleted
	Settled bool    // some batch has settled
	Urgent  bool    // a batch waits only for its Writes; see [Machine.Stored]
}

// Release removes finished tasks from the scheduler.
type Release struct {
	Client string
	Keys   []wire.Key
	Last   bool // the client has no further tasks
}

// Drain returns the output produced since the previous call.
func (m *Machine) Drain() Output {
	out := m.out
	m.out = Output{}
	return out
}

// New returns a machine that continues from the saved state.
func New(saved *record.State) (*Machine, error) {
	m := &Machine{
		batches:      map[int64]*batch{},
		byName:       map[string]*batch{},
		byID:         map[string]*batch{},
		unnamed:      map[string]*batch{},
		environments: map[string]*environment{},
	}
	m.last, _ = record.LastBatch.Get(saved, "")

	for _, e := range record.BatchEnvironments.All(saved) {
		m.environments[e.Key] = &environment{data: e.Value}
	}

	for _, e := range record.Batches.All(saved) {
		items, err := ListItems(e.Value.Items)
		if err != nil {
			return nil, fmt.Errorf("batch %s: %w", e.Key, err)
		}
		b := m.add(e.Value, items)
		b.recovered = true
		m.watchJobs(b) // the previous scheduler may have left a job that it has not recorded
	}

	m.awaitDependencies(m.sorted()...)

	for _, e := range record.BatchEvents.All(saved) {
		if b := m.batches[e.Value.Batch]; b != nil {
			b.events++
			m.apply(b, &e.Value)
		}
	}

	// A batch that succeeded and then lost output has released its dependents in the replay.
	hasNotSucceeded := func(number int64) bool { return m.batches[number] != nil && !m.batches[number].succeeded() }
	for _, b := range m.sorted() {
		if slices.ContainsFunc(b.After, hasNotSucceeded) {
			m.awaitDependencies(b)
		}
	}

	m.out = Output{}
	return m, nil
}

// Submit creates or resumes a batch. Its tasks do not start until [Machine.Synced] is called.
func (m *Machine) Submit(now time.Time, r *SubmitRequest, items *ItemList) (Submitted, error) {
	if err := r.check(); err != nil {
		return Submitted{}, err
	}
	if b := m.byID[r.ID]; b != nil {
		return b.submitted(false, 0), nil
	}

	if merged := items.merge; merged != nil && merged.inPlace && merged.old != m.Items(r.Name) {
		return Submitted{}, fmt.Errorf("another request changed batch %s at the same time; submit it again", r.Name)
	}

	if err := m.checkDuplicate(r); err != nil {
		return Submitted{}, err
	}

	old := m.byName[r.Name]
	if old != nil {
		if err := old.checkSame(r, items); err != nil {
			return Submitted{}, err
		}
		if !r.Rerun {
			return m.resubmit(now, old, r, items)
		}
	}

	after, err := m.findDependencies(old, r.After)
	if err != nil {
		return Submitted{}, err
	}

	d := record.Batch{
		ID:            r.ID,
		Name:          r.Name,
		Label:         r.Label,
		Command:       r.Command,
		JobID:         r.JobID,
		Runtime:       r.Runtime,
		Spec:          r.Spec,
		Items:         r.Items,
		Identity:      r.Identity,
		After:         after,
		Options:       r.Options,
		Submitted:     now,
		Directory:     r.Directory,
		TaskDirectory: r.TaskDirectory,
		ColumnNames:   r.ColumnNames,
		Scripts:       r.Scripts,
		Fingerprint:   r.Fingerprint,
	}
	if old != nil {
		if err := old.checkFinished(); err != nil {
			return Submitted{}, err
		}
		return m.startOver(old, d, items, r.Environment).submitted(false, items.Count), nil
	}

	m.last++
	m.out.Records = append(m.out.Records, record.LastBatch.Put("", m.last))
	d.Number = m.last

	s := m.create(d, items, r.Environment).submitted(false, 0)
	s.Notes = m.likelyMistakes(r)
	return s, nil
}

func (m *Machine) create(d record.Batch, items *ItemList, environment []byte) *batch {
	d.Environment = m.shareEnvironment(environment)
	b := m.add(d, items)
	m.save(b)
	m.awaitDependencies(b)
	return b
}

// save writes b's definition. After a restart, all of its events apply to the latest one.
func (m *Machine) save(b *batch) {
	m.out.Records = append(m.out.Records, record.Batches.Put(strconv.FormatInt(b.Number, 10), b.Batch))
}

// submitted holds back the batch's tasks until the request is on disk. Otherwise the next
// scheduler would not recognize them.
func (b *batch) submitted(resumed bool, changed int) Submitted {
	b.unsynced++
	b.unhold()
	s := Submitted{Resumed: resumed, Changed: changed}
	s.Batch.Number = b.Number
	return s
}

// Synced reports that the records of one successful Submit or Retry are on disk.
func (m *Machine) Synced(number int64) {
	if b := m.batches[number]; b != nil {
		b.unsynced--
	}
}

func (m *Machine) shareEnvironment(data []byte) (digest string) {
	if len(data) == 0 {
		return ""
	}

	sum := sha256.Sum256(data)
	digest = hex.EncodeToString(sum[:16])
	if m.environments[digest] == nil {
		m.environments[digest] = &environment{data: data}
		m.out.Records = append(m.out.Records, record.BatchEnvironments.Put(digest, data))
	}
	return digest
}

func (m *Machine) releaseEnvironment(digest string) {
	e := m.environments[digest]
	if e == nil {
		return
	}

	e.users--
	if e.users == 0 {
		delete(m.environments, digest)
		m.out.Records = append(m.out.Records, record.BatchEnvironments.Delete(digest))
	}
}

func (m *Machine) add(d record.Batch, items *ItemList) *batch {
	if d.JobID == "" && d.Runtime == command.Runtime {
		d.JobID = legacyJobID(&d)
	}

	b := &batch{Batch: d, items: items, next: 1, round: d.FirstSerial, changed: d.Submitted}
	b.prefix = prefixOf(&d, items.Count)
	b.setSpec(d.Spec)
	m.batches[d.Number] = b
	m.byID[d.ID] = b

	if d.Name != "" {
		m.byName[d.Name] = b
	} else if d.Fingerprint != "" {
		m.unnamed[d.Fingerprint] = b
	}
	if e := m.environments[d.Environment]; e != nil {
		b.environment = e.data
		b.job = jobOf(e.data)
		e.users++
	}

	return b
}

// Cancel cancels the unfinished tasks of the given batches.
func (m *Machine) Cancel(now time.Time, batches []string) ([]Submitted, error) {
	found, err := m.findAll(batches)
	all := make([]Submitted, len(found))
	for i, b := range found {
		all[i].Batch.Number = b.Number
		all[i].Changed = b.unfinished()
		m.cancel(now, b, cancelledByUser)
	}
	return all, err
}

// CancelAll cancels all batches except those that wait for another. Those can still run if
// the batch they wait for is retried.
func (m *Machine) CancelAll(now time.Time, reason string) {
	for _, b := range m.sorted() {
		if len(b.awaits) == 0 {
			m.cancel(now, b, reason)
		}
	}
}

func (m *Machine) cancel(now time.Time, b *batch, reason string) {
	if b.unfinished() > 0 {
		m.record(b, &record.BatchEvent{Time: now, Cancel: reason})
	}
}

// record applies an event and adds it to the journal. Consecutive attempts share a record.
func (m *Machine) record(b *batch, e *record.BatchEvent) {
	e.Batch = b.Number
	m.apply(b, e)

	if n := len(m.out.Records); n > 0 && e.Attempts != nil {
		if put, ok := m.out.Records[n-1].(*record.Put); ok {
			if last, ok := put.Value.(*record.BatchEvent); ok && last.Batch == e.Batch && last.Attempts != nil {
				last.Attempts = append(last.Attempts, e.Attempts...)
				last.Time = e.Time
				return
			}
		}
	}

	b.events++
	m.out.Records = append(m.out.Records, record.BatchEvents.Put(eventKey(b.Number, b.events), *e))
}

func eventKey(batch int64, event int) string {
	return strconv.FormatInt(batch, 10) + "/" + strconv.Itoa(event)
}

// apply makes the changes that an event describes. It is the same when the event is replayed.
func (m *Machine) apply(b *batch, e *record.BatchEvent) {
	m.applyToJobs(b, e)
	for i := range e.Attempts {
		b.setAttempt(&e.Attempts[i])
	}

	for _, s := range e.Started {
		if t := b.taskAt(s.Index); t != nil {
			t.started = s.Attempt
		}
	}

	if e.Cancel != "" {
		b.cancelled = e.Cancel
		m.stopCancelled(b)
	}

	if e.CancelTasks != nil {
		b.cancelledTasks = newSpanSet(b.cancelledTasks, e.CancelTasks)
		b.recount()
		m.stopCancelled(b)
	}

	if e.Lost != nil {
		b.applyLoss(e.Lost)
	}
	if e.Overlap > 0 {
		b.applyOverlap(e.Overlap)
	}

	if e.Resume != nil {
		b.resume(e.Resume)
		m.stopCancelled(b)
		m.withdraw(b)
	}

	b.warning = cmp.Or(e.Warning, b.warning)
	b.changed = e.Time
	m.update(b)
}

// update propagates a change of b to the batches that wait for it.
func (m *Machine) update(b *batch) {
	if !b.isFeeding && b.unstarted() > 0 {
		b.isFeeding = true
		m.feeding = append(m.feeding, b)
	}
	m.watchJobs(b)

	blocked := len(b.active) == 0 && slices.ContainsFunc(b.awaits, func(p *batch) bool { return p.settled })
	settled := b.cancelled != "" || blocked || (b.unfinished() == 0 && len(b.awaits) == 0 && len(b.storing) == 0)
	m.setWaiting(b, !settled && len(b.awaits) > 0 && b.unfinished() > 0)

	succeeded := b.succeeded()
	if settled == b.settled && !(succeeded && len(b.awaitedBy) > 0) {
		return
	}

	b.settled = settled
	m.out.Settled = m.out.Settled || settled
	if settled && !b.isSingle() {
		m.out.Release = append(m.out.Release, Release{Client: b.client(), Last: true})
	}

	dependents := b.awaitedBy
	if succeeded {
		b.awaitedBy = nil
	}
	for _, d := range dependents {
		if succeeded {
			d.awaits = slices.DeleteFunc(d.awaits, func(p *batch) bool { return p == b })
		}
		if b.changed.After(d.changed) {
			d.changed = b.changed
		}
		m.update(d)
	}
}

func (m *Machine) setWaiting(b *batch, waiting bool) {
	switch {
	case waiting && !b.isWaiting:
		m.waiting++
	case !waiting && b.isWaiting:
		m.waiting--
	}
	b.isWaiting = waiting
}

func (m *Machine) sorted() []*batch {
	return slices.SortedFunc(maps.Values(m.batches), func(a, b *batch) int { return cmp.Compare(a.Number, b.Number) })
}

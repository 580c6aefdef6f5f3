package batch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/units"
)

// resubmit resumes the tasks of the submitted items, and adds the missing ones.
func (m *Machine) resubmit(now time.Time, b *batch, r *SubmitRequest, items *ItemList) (Submitted, error) {
	if err := items.MergeWith(b.items); err != nil {
		return Submitted{}, err
	}

	merged := items.merge
	added := merged.all.Count - b.items.Count
	paths := otherPaths(b.environment, r.Environment)
	missing := merged.ordered().complement(merged.all.Count)

	var notes []string
	after, restarts := m.isStale(b, r, added > 0)
	if restarts {
		d := b.Batch
		d.ID = r.ID
		d.After = after
		d.Submitted = now
		b = m.startOver(b, d, b.items, r.Environment)
		paths = nil
	} else if len(b.Outdated) > 0 && added > 0 {
		notes = append(notes, fmt.Sprintf("batch %d (--after) has changed since this one started; "+
			"if that affects its finished tasks, submit again with --rerun", b.Outdated[0]))
	}

	hadSucceeded := b.succeeded()
	doneBefore := b.done
	revived := b.countDone(b.dropped.without(missing, merged.all.Count))
	if revived > 0 {
		notes = append(notes, fmt.Sprintf("%s had succeeded before being dropped, and will not run again; "+
			"if other items have overwritten the results, submit again with --rerun", units.Count(revived, "task")))
	}

	// A list that keeps some items, and has new ones instead of finished ones, was corrected rather than extended.
	keepsItems := CountTasks(missing) < b.items.Count
	isCorrected := added > 0 && keepsItems && b.countDone(missing.without(b.dropped, merged.all.Count)) > 0

	replacesList := b.isReplacedBy(missing, added)

	before := b.unfinished() - b.countUnfinished(missing)
	if added > 0 {
		if err := m.extend(b, r, merged.all); err != nil {
			return Submitted{}, err
		}
	}

	hasEnvironment := m.renew(b, r, added > 0)
	notes = append(notes, b.noteOfSubmittedJobs(&r.Options, false)...)

	resume := record.BatchResume{Options: r.Options, Except: b.cancelledExcept(merged.order)}
	switch {
	case r.Missing == DropMissing || (r.Missing == DropUnsuccessful && restarts):
		resume.Dropped = missing
	case r.Missing == DropUnsuccessful && replacesList:
		resume.Dropped = b.unsuccessful(missing)
	case r.Missing == DropUnsuccessful:
		resume.Dropped = b.dropped.without(merged.ordered(), merged.all.Count)
	}

	m.resume(now, b, resume)
	replaced := isCorrected || b.done < doneBefore+revived
	if replaced || b.done != doneBefore || (hadSucceeded && !b.succeeded()) {
		m.reopenDependents(b, replaced)
	}

	missingQueued := b.countUnfinished(missing)
	s := b.submitted(true, b.unfinished()-missingQueued-before-added)
	s.Added = added
	s.Order = merged.order
	s.OtherPaths = paths
	s.NewEnvironment = hasEnvironment
	s.Notes = notes
	s.Restarted = restarts
	s.MissingQueued = missingQueued
	return s, nil
}

// isReplacedBy reports whether a list that lacks some items and adds others is the whole list, corrected. Otherwise it
// is only a part, and says nothing about the failures among the rest.
func (b *batch) isReplacedBy(missing spanSet, added int) bool {
	missing = missing.without(b.dropped, b.items.Count)
	if b.countDone(missing) > 0 {
		return false
	}

	// If nothing has succeeded, a list of only new items can be either. A wrong guess must not start another batch.
	hasOnlyNewItems := added > 0 && CountTasks(missing) == b.size()
	return !hasOnlyNewItems || len(b.awaitedBy) == 0
}

// renew gives a resubmitted batch the environment of the request's job or of its new items, and reports whether it did.
// The spec stays, since the finished tasks have relied on its shell and IDs.
func (m *Machine) renew(b *batch, r *SubmitRequest, grows bool) (hasEnvironment bool) {
	hasEnvironment = grows || jobOf(r.Environment) != ""
	if hasEnvironment {
		m.setEnvironment(b, r.Environment)
	}
	if grows && b.Runtime == command.Runtime {
		b.setSpec(withArraySize(b.Spec, r.Spec))
	}

	if hasEnvironment || !maps.Equal(b.Scripts, r.Scripts) {
		scripts := map[string]string{}
		maps.Copy(scripts, b.Scripts)
		maps.Copy(scripts, r.Scripts)
		b.Scripts = scripts
		m.save(b)
	}
	return hasEnvironment
}

// noteOfSubmittedJobs says that a change does not apply to the tasks that Slurm has already.
func (b *batch) noteOfSubmittedJobs(o *Options, isRedefined bool) []string {
	submitted := len(b.active) - b.stopping
	if !b.hasOwnJobs || submitted == 0 || (!isRedefined && sameJobOptions(o, &b.Options)) {
		return nil
	}
	return []string{fmt.Sprintf("the change does not reach the %s that Slurm already has; to submit those again, "+
		"run `gdask cancel %s` and `gdask retry %[2]s`", units.Count(submitted, "task"), b.reference())}
}

// isStale reports whether a finished batch must run again because of its --after batches, and returns those. A batch
// that gains items while they only gained some too is taken to process one item at a time, and keeps its results.
func (m *Machine) isStale(b *batch, r *SubmitRequest, gainsItems bool) (after []int64, stale bool) {
	after, err := m.findDependencies(b, r.After)
	if err != nil || b.checkFinished() != nil || r.KeepOutdated { // they may have expired
		return nil, false
	}

	isNew := func(number int64) bool { return !slices.Contains(b.After, number) } // it was deleted and submitted again
	return after, b.InputsReplaced || slices.ContainsFunc(after, isNew) || (len(b.Outdated) > 0 && !gainsItems)
}

// unsuccessful returns those of the given tasks that have failed, are cancelled or were dropped before.
func (b *batch) unsuccessful(tasks spanSet) spanSet {
	var finished [failed + 1]spanSet // by state
	for _, s := range tasks {
		for index := s.First; index <= min(s.Last, len(b.tasks)); index++ {
			state := b.task(index).state
			finished[state] = finished[state].add(index)
		}
	}

	count := b.items.Count
	cancelled := b.cancelledExcept(tasks.complement(count)).without(finished[done], count)
	return newSpanSet(cancelled, finished[failed], b.dropped.without(tasks.complement(count), count))
}

// countDone returns how many of the given tasks have succeeded, whether or not they count.
func (b *batch) countDone(tasks spanSet) (n int) {
	for _, s := range tasks {
		for index := s.First; index <= min(s.Last, len(b.tasks)); index++ {
			if b.task(index).state == done {
				n++
			}
		}
	}
	return n
}

// countUnfinished returns how many of the given tasks are queued or running.
func (b *batch) countUnfinished(tasks spanSet) int {
	if b.cancelled != "" {
		return 0
	}

	tasks = tasks.without(b.cancelledTasks, b.items.Count)
	n := tasks.countAfter(len(b.tasks))
	for _, s := range tasks {
		for index := s.First; index <= min(s.Last, len(b.tasks)); index++ {
			if b.task(index).state == pending {
				n++
			}
		}
	}
	return n
}

// extend gives b more items. The caller must save b.
func (m *Machine) extend(b *batch, r *SubmitRequest, items *ItemList) error {
	after, err := m.findDependencies(b, r.After)
	if err != nil {
		return err
	}

	b.WasSingle = b.isSingle() && (!b.settled || len(b.active) > 0)
	b.items = items
	b.prefix = prefixOf(&b.Batch, items.Count)

	b.Items = items.Items
	b.Directory = r.Directory
	b.TaskDirectory = r.TaskDirectory
	b.ColumnNames = r.ColumnNames
	b.After = after
	b.Outdated = nil

	m.awaitDependencies(b)
	m.reopenDependents(b, false)
	return nil
}

func (m *Machine) setEnvironment(b *batch, data []byte) {
	m.releaseEnvironment(b.Environment)
	b.Environment = m.shareEnvironment(data)
	b.environment = data
	b.job = jobOf(data)
	if e := m.environments[b.Environment]; e != nil {
		e.users++
	}
}

// Retry queues the failed and cancelled tasks again, or all. They do not start until [Machine.Synced] is called.
func (m *Machine) Retry(now time.Time, r RetryRequest) (s Submitted, err error) {
	b, err := m.find(r.Batch)
	if err != nil {
		return s, err
	}

	d := b.Batch
	if c := r.Definition; c != nil {
		d.Command = c.Command
		d.TaskDirectory = c.TaskDirectory
		d.Spec = c.Spec
		d.Identity = c.Identity
		d.ColumnNames = c.ColumnNames
		d.Scripts = c.Scripts
		d.Fingerprint = ""
	} else if r.Scripts != nil {
		d.Scripts = r.Scripts
	}

	environment := r.Environment
	if !r.ReplaceEnvironment {
		environment = b.environment
	}

	o := *cmp.Or(r.Options, &b.Options)
	if err := cmp.Or(CheckOptions(&o), checkSpec(d.Spec, environment)); err != nil {
		return s, err
	}

	redefined := r.Definition != nil || r.ReplaceEnvironment
	switch {
	case r.RerunID == b.ID: // the request was repeated
		s = b.submitted(false, b.size())
	case isLegacyImitation(d.Spec) && (r.RerunID != "" || !b.succeeded()):
		err = b.legacyRefusal()
	case HasOwnJobs(d.Spec) != b.hasOwnJobs && len(b.active) > 0:
		err = fmt.Errorf("%s cannot move to or from Slurm while it has tasks there or on workers; wait for it, or run `gdask cancel %s` first",
			b.title(), b.reference())
	case r.RerunID != "" && b.checkFinished() != nil:
		err = b.checkFinished()
	case r.RerunID != "":
		d.ID = r.RerunID
		d.Options = o
		d.Submitted = now
		again := m.startOver(b, d, b.items, environment)
		if len(b.dropped) > 0 {
			m.resume(now, again, record.BatchResume{Options: o, Dropped: b.dropped})
		}
		s = again.submitted(false, again.size())
	case redefined && b.succeeded():
		err = fmt.Errorf("all tasks of %s have succeeded; to run them again with this change, add --all", b.title())
	default:
		notes := b.noteOfSubmittedJobs(&o, redefined)
		if redefined || (!maps.Equal(d.Scripts, b.Scripts) && !b.succeeded()) {
			if m.unnamed[b.Fingerprint] == b && d.Fingerprint == "" {
				delete(m.unnamed, b.Fingerprint)
			}
			b.Batch = d
			b.setSpec(d.Spec)
			m.setEnvironment(b, environment)
			m.save(b)
		}

		requeued := m.resume(now, b, record.BatchResume{Options: o, Failed: true, Dropped: b.dropped})
		s = b.submitted(false, requeued)
		s.Notes = notes
	}

	s.OtherPaths = otherPaths(environment, r.Environment)
	s.Spec = d.Spec
	return s, err
}

// resume returns the number of tasks that are queued again.
func (m *Machine) resume(now time.Time, b *batch, r record.BatchResume) int {
	before := b.unfinished()
	b.jobProblem = JobProblem{}
	m.record(b, &record.BatchEvent{Time: now, Resume: &r})

	if b.unfinished() > before && len(b.Outdated) > 0 {
		b.Outdated = nil
		m.save(b)
		m.awaitDependencies(b)
	}
	return b.unfinished() - before
}

// startOver replaces a finished batch with a new one that has its number. The new ID keeps late
// outcomes from counting.
func (m *Machine) startOver(old *batch, d record.Batch, items *ItemList, environment []byte) *batch {
	d.Number = old.Number
	d.Outdated = nil
	d.InputsReplaced = false
	d.WasSingle = false
	for index := 1; index <= len(old.tasks)+1; index++ {
		d.FirstSerial = max(d.FirstSerial, old.serial(index)+1)
	}

	m.forget(old)
	b := m.create(d, items, environment)
	b.recovered = old.recovered
	m.reopenDependents(b, true)
	return b
}

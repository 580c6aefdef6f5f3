package batch

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// resubmit resumes the tasks of the submitted items, and adds the missing ones.
func (m *Machine) resubmit(now time.Time, b *batch, r *SubmitRequest, items *ItemList) (Submitted, error) {
	if err := items.MergeWith(b.items); err != nil {
		return Submitted{}, err
	}

	merged := items.merge
	added := merged.all.Count - b.items.Count
	before := b.unfinished()
	paths := otherPaths(b.environment, r.Environment)
	oldSpec := b.Spec
	if added > 0 {
		if err := m.extend(b, r, merged.all); err != nil {
			return Submitted{}, err
		}
	}

	m.resume(now, b, record.BatchResume{Options: r.Options, Except: b.cancelledExcept(merged.order)})

	s := b.submitted(true, b.unfinished()-before-added)
	s.Added = added
	s.Order = merged.order
	s.OtherPaths = paths
	s.Notes = changedArraySize(oldSpec, b.Spec)
	return s, nil
}

// extend gives b more items. Like those of a new batch, they run in their submitter's environment.
func (m *Machine) extend(b *batch, r *SubmitRequest, items *ItemList) error {
	after, err := m.findDependencies(b, r.After)
	if err != nil {
		return err
	}

	b.WasSingle = b.isSingle() && (!b.settled || len(b.active) > 0)
	b.items = items
	b.prefix = prefixOf(&b.Batch, items.Count)

	b.Items = items.Items
	b.Spec = r.Spec
	b.Directory = r.Directory
	b.TaskDirectory = r.TaskDirectory
	b.ColumnNames = r.ColumnNames
	b.After = after
	b.Outdated = nil
	m.setEnvironment(b, r.Environment)

	m.save(b)
	m.awaitDependencies(b)
	m.reopenDependents(b)
	return nil
}

func (m *Machine) setEnvironment(b *batch, data []byte) {
	m.releaseEnvironment(b.Environment)
	b.Environment = m.shareEnvironment(data)
	b.environment = data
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
		s = b.submitted(false, b.items.Count)
	case r.RerunID != "":
		d.ID = r.RerunID
		d.Options = o
		d.Submitted = now
		s, err = m.startOver(b, d, b.items, environment)
	case redefined && b.succeeded():
		err = fmt.Errorf("all tasks of %s have succeeded; to run them again with this change, add --all", b.title())
	default:
		if redefined {
			b.Batch = d
			m.setEnvironment(b, environment)
			m.save(b)
		}
		requeued := m.resume(now, b, record.BatchResume{Options: o, Failed: true})
		s = b.submitted(false, requeued)
	}

	s.OtherPaths = otherPaths(environment, r.Environment)
	return s, err
}

// resume returns the number of tasks that are queued again.
func (m *Machine) resume(now time.Time, b *batch, r record.BatchResume) int {
	before := b.unfinished()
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
func (m *Machine) startOver(old *batch, d record.Batch, items *ItemList, environment []byte) (Submitted, error) {
	if err := old.checkFinished(); err != nil {
		return Submitted{}, err
	}

	d.Number = old.Number
	d.Outdated = nil
	d.WasSingle = false
	for index := 1; index <= len(old.tasks)+1; index++ {
		d.FirstSerial = max(d.FirstSerial, old.serial(index)+1)
	}

	m.forget(old)
	b := m.create(d, items, environment)
	b.recovered = old.recovered
	m.reopenDependents(b)
	return b.submitted(false, items.Count), nil
}

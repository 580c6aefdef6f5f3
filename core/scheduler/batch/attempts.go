package batch

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// addAttempt makes an attempt active and returns its number.
func (b *batch) addAttempt(index, serial int, running bool) int {
	if b.active == nil {
		b.active = map[int]attempt{}
	}

	delete(b.delayed, index)

	number := int(b.task(index).started)
	if !running {
		number++
	}
	number = max(number, serial-b.round+1)

	b.active[index] = attempt{serial: serial, number: number}
	return number
}

func (b *batch) activeKey(index int) wire.Key { return b.key(index, b.active[index].serial) }

// requeue lets a task whose attempt had no result start again, ahead of those with a higher index.
func (b *batch) requeue(index int) {
	b.next = min(b.next, index)
	b.requeued = true
}

// stopCancelled stops the attempts of cancelled tasks. They stay active until they are over.
func (m *Machine) stopCancelled(b *batch) {
	maps.DeleteFunc(b.delayed, func(index int, _ time.Time) bool { return !b.isUnfinished(index) })

	for _, index := range slices.Sorted(maps.Keys(b.active)) {
		if a := b.active[index]; !a.stopping && !b.isUnfinished(index) {
			a.stopping = true
			b.active[index] = a
			b.stopping++
			if a.job == nil {
				m.out.Stop = append(m.out.Stop, b.activeKey(index))
			}
		}
	}
}

// withdraw takes back the attempts that have not started, so that they get the batch's current definition.
func (m *Machine) withdraw(b *batch) {
	if b.hasOwnJobs {
		return
	}
	for _, index := range slices.Sorted(maps.Keys(b.active)) {
		m.out.Withdraw = append(m.out.Withdraw, b.activeKey(index))
	}
}

// release forgets a task's attempt, if it has one. No worker may be running it.
func (m *Machine) release(b *batch, index int) {
	a, active := b.active[index]
	if !active {
		return
	}

	if a.stopping {
		b.stopping--
	}
	delete(b.active, index)
	if len(b.active) == 0 {
		b.active = nil
	}

	if a.job != nil {
		b.leaveJob(a.job)
		return
	}

	client := b.client()
	n := len(m.out.Release)
	if n == 0 || m.out.Release[n-1].Client != client || m.out.Release[n-1].Last {
		m.out.Release = append(m.out.Release, Release{Client: client})
		n++
	}
	m.out.Release[n-1].Keys = append(m.out.Release[n-1].Keys, b.key(index, a.serial))
}

// Adopt returns the tasks to add for the attempts that a worker is running for an earlier scheduler.
func (m *Machine) Adopt(runs []wire.RunningTask) (all []state.AddBatchTasks) {
	for _, run := range runs {
		b, index, serial := m.parseKey(run.Key)
		if b == nil || b.hasOwnJobs || !b.recovered || len(b.awaits) > 0 {
			continue
		}
		if !b.isUnfinished(index) || serial < b.serial(index) {
			continue
		}

		if _, active := b.active[index]; !active {
			e := b.newTasks()
			e.Running = true
			b.activate(&e, index, serial)
			all = append(all, e)
		}
	}

	return all
}

// AdoptStray makes a run that cannot continue its task's stopping attempt, so that no other starts
// beside it. It returns false if k belongs to no batch, or if a worker has the task's attempt already.
func (m *Machine) AdoptStray(s *state.Machine, k wire.Key) (state.BatchRun, bool) {
	b, index, serial := m.parseKey(k)
	if b == nil || b.hasOwnJobs {
		return state.BatchRun{}, false
	}
	if _, active := b.active[index]; active && s.BatchWorker(b.activeKey(index)) != "" {
		return state.BatchRun{}, false
	}

	m.release(b, index)
	number := b.addAttempt(index, serial, true)

	// The run does not count if a later attempt may have run.
	t := b.task(index)
	outdated := t.state != pending || serial < max(b.serial(index)-1, b.FirstSerial)
	b.active[index] = attempt{serial: serial, number: number, stopping: true, outdated: outdated}
	b.stopping++

	id := wire.BatchTask{Batch: b.Number, ID: b.ID, Index: index, Serial: serial}
	return state.BatchRun{Task: id, Attempt: number}, true
}

// RecordRuns records which attempts are running. It is called periodically rather than for each
// task, since most short commands never need it.
func (m *Machine) RecordRuns(now time.Time, runs []state.BatchRun) {
	for _, r := range runs {
		b := m.batchOf(r.Task)
		if b != nil && r.Attempt > int(b.task(r.Task.Index).started) {
			m.record(b, &record.BatchEvent{
				Time:    now,
				Started: []record.BatchStart{{Index: r.Task.Index, Attempt: uint32(r.Attempt)}},
			})
		}
	}
}

// IsSuperseded reports whether an outcome from the worker at address comes too late, because
// another run of its task may have begun to overwrite the results.
func (m *Machine) IsSuperseded(s *state.Machine, address string, t wire.BatchTask) bool {
	b := m.batches[t.Batch]
	if b == nil {
		return false
	}

	a, active := b.active[t.Index]
	if !active {
		return false
	}

	holder := s.BatchWorker(b.activeKey(t.Index))
	return holder != "" && (holder != address || a.serial != t.Serial)
}

// Report records the outcome of an attempt. Workers repeat outcomes, and report them in any
// order after a restart.
func (m *Machine) Report(now time.Time, worker string, o *wire.Outcome) {
	m.report(now, worker, o, false)
}

// ReportDisputed is like Report, but a failure may be the fault of the worker's new version, and uses up no retry.
func (m *Machine) ReportDisputed(now time.Time, worker string, o *wire.Outcome) {
	m.report(now, worker, o, true)
}

func (m *Machine) report(now time.Time, worker string, o *wire.Outcome, isDisputed bool) {
	b := m.batchOf(o.Task)
	index := o.Task.Index
	if b == nil || b.hasOwnJobs || !b.accepts(o) {
		return
	}

	current, active := b.active[index]
	a := b.newAttempt(worker, o)
	missed := o.Task.Serial - b.serial(index) // failures that were lost with a scheduler

	switch {
	case o.Status == "":
		a.State = done
	case o.Interrupted || isDisputed || a.State != pending || (current.stopping && missed < 0):
		b.requeue(index)
	default:
		b.countFailure(&a, min(max(missed, 0), maxRetries))
	}

	if o.Shutdown && active && current.serial == o.Task.Serial && !current.stopping {
		current.reported = true // its end tells why the worker stopped
		b.active[index] = current
	} else {
		m.release(b, index)
	}

	m.placeOutput(b, &a, o)
	m.recordAttempt(now, b, a)
}

// accepts reports whether o is news about its task.
func (b *batch) accepts(o *wire.Outcome) bool {
	index := o.Task.Index
	a, active := b.active[index]

	switch t := b.task(index); {
	case t.state == done:
		return false
	case active && a.serial == o.Task.Serial:
		return !a.outdated && (!o.Interrupted || (!a.reported && (a.stopping || o.Shutdown)))
	case o.Status == "": // the last attempt may have been given up with its worker
		return o.Task.Serial >= b.serial(index)-1
	default:
		return t.state != failed && o.Task.Serial >= max(b.serial(index), a.serial)
	}
}

// newAttempt returns the record of an attempt, which leaves the task's state unchanged.
func (b *batch) newAttempt(worker string, o *wire.Outcome) record.BatchAttempt {
	index := o.Task.Index
	t := b.task(index)
	attempts := int(t.attempts) + min(max(o.Task.Serial-b.serial(index)+1, 0), maxRetries+1)
	if current, active := b.active[index]; active && current.serial == o.Task.Serial {
		attempts = max(attempts, current.number)
	}

	a := record.BatchAttempt{
		Index:         index,
		State:         t.state,
		Attempts:      max(uint32(attempts), t.started, 1),
		Failures:      t.failures,
		Worker:        worker,
		Host:          textutil.Shorten(o.Host, maxDetail),
		Job:           textutil.Shorten(o.Job, maxDetail),
		PeakMemory:    o.PeakMemory,
		ExitCode:      int16(o.ExitCode),
		Status:        textutil.Shorten(o.Status, maxDetail),
		Detail:        textutil.Shorten(o.Detail, maxDetail),
		Warning:       textutil.Shorten(o.Warning, maxDetail),
		Interruptions: b.interruptions[index],
	}

	if t.state == pending && b.causes.get(t.cause).warning == overlapWarning {
		a.Warning = overlapWarning
	}
	if seconds := o.Stop - o.Start; seconds >= 0 && seconds < math.MaxInt32 {
		a.Start = o.Start
		a.Seconds = float32(seconds)
	}
	return a
}

// countFailure fails the task of a, unless it has retries left.
func (b *batch) countFailure(a *record.BatchAttempt, missed int) {
	a.Failures += uint16(missed) + 1
	a.Interruptions = record.BatchInterruptions{}

	if int(a.Failures) > b.Options.Retries {
		a.State = failed
	}
}

func (m *Machine) recordAttempt(now time.Time, b *batch, a record.BatchAttempt) {
	hasFailed := a.Failures > b.task(a.Index).failures
	m.record(b, &record.BatchEvent{Time: now, Attempts: []record.BatchAttempt{a}})

	if a.State == failed {
		m.checkMaxFailures(now, b)
	} else if hasFailed {
		m.delayRetry(now, b, a.Index)
	}
}

func (m *Machine) checkMaxFailures(now time.Time, b *batch) {
	if limit := b.Options.MaxFailures; limit > 0 && b.failed-b.failedBefore >= limit {
		m.cancel(now, b, fmt.Sprintf("the batch reached --max-failures=%d", limit))
	}
}

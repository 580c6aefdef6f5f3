package batch

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// Layout of a batch's output file; see core/docs/journal-format.md.
const (
	OutputVersionLine = "gdask output 1\n"
	OutputHeaderSize  = 32
	MaxOutput         = 1 << 30
)

// maxDetail limits a failure's status and detail, in bytes.
const maxDetail = 400

// window returns how many of a batch's tasks the scheduler holds. That is enough to keep the
// workers supplied with very short commands.
func window(threads int) int { return min(128*threads, 2*threads+4096) + 16 }

// Start returns the tasks to add to a scheduler with the given number of threads. While it
// is recovering, the batches of its predecessor wait.
func (m *Machine) Start(threads int, recovering bool) (all []state.AddBatchTasks) {
	m.feeding = slices.DeleteFunc(m.feeding, func(b *batch) bool {
		if b.unsynced > 0 || (b.recovered && recovering) {
			return false
		}

		size := window(threads)
		room := size - len(b.active)
		limit := b.Options.Limit
		if limit > 0 && limit <= size {
			room = limit - len(b.active)
		} else if room < size/4 { // adding tasks in groups is cheaper
			return false
		}

		e := b.newTasks()
		for ; room > 0 && b.unfinished() > len(b.active); room-- {
			index := b.nextIndex()
			b.activate(&e, index, b.serial(index))
		}

		e.Backlog = max(b.unfinished()-len(b.active), 0)
		if limit > 0 {
			e.Backlog = min(e.Backlog, max(limit-len(b.active), 0))
		}
		if len(e.Tasks) > 0 || (e.Backlog != b.backlog && !b.settled) {
			all = append(all, e)
			b.backlog = e.Backlog
		}

		b.isFeeding = b.unfinished() > len(b.active)
		return !b.isFeeding
	})

	return all
}

// Starting reports whether some batch has tasks that are ready but not in the scheduler yet.
func (m *Machine) Starting() bool {
	return slices.ContainsFunc(m.feeding, func(b *batch) bool { return b.unfinished() > len(b.active) })
}

// HasBacklog reports whether some batch will add more tasks to the scheduler. It is called on every
// tick, so its cost does not depend on the number of settled batches.
func (m *Machine) HasBacklog() bool { return m.waiting > 0 || m.Starting() }

// nextIndex returns the next task to start. There must be one.
func (b *batch) nextIndex() int {
	for {
		index := b.next
		if len(b.retryQueue) > 0 {
			index = b.retryQueue[0]
			b.retryQueue = b.retryQueue[1:]
		} else {
			b.next++
		}

		if _, active := b.active[index]; !active && b.task(index).state == pending {
			return index
		}
	}
}

func (b *batch) newTasks() state.AddBatchTasks {
	e := state.AddBatchTasks{
		Client:  b.client(),
		Program: "batches of one task",
		Batch:   b.reference(),
		Limit:   b.Options.Limit,
	}
	if b.items.Count > 1 {
		e.Program = state.BatchProgramPrefix + e.Batch
	}
	return e
}

// activate adds an attempt to e.
func (b *batch) activate(e *state.AddBatchTasks, index, serial int) {
	if b.active == nil {
		b.active = map[int]int{}
	}

	b.active[index] = serial
	attempt := max(serial-b.round+1, int(b.task(index).started))
	if !e.Running && attempt == int(b.task(index).started) {
		attempt++
	}

	d := wire.TaskDef{
		Key:      b.key(index, serial),
		RunSpec:  wire.Opaque{Raw: b.Spec},
		Runtime:  b.Runtime,
		Order:    int64(index),
		Priority: b.Options.Priority,
		Timeout:  b.Options.TimeLimit.Seconds(),
	}

	if len(e.Tasks) > 0 {
		d.Resources = e.Tasks[0].Resources
	} else {
		d.Resources = needs(&b.Options)
	}

	e.Tasks = append(e.Tasks, d)
	e.Retried = append(e.Retried, int(b.task(index).failures) < b.Options.Retries)
	e.Items = append(e.Items, &wire.BatchItem{
		Task:        wire.BatchTask{Batch: b.Number, ID: b.ID, Index: index, Serial: serial},
		Attempt:     attempt,
		Fields:      b.items.Row(index),
		Environment: b.environment,
	})
}

func needs(o *Options) wire.Resources {
	r := wire.Resources{}
	maps.Copy(r, o.Resources)
	if o.Threads > 1 {
		r[wire.ThreadsResource] = float64(o.Threads)
	}
	if o.Memory > 0 {
		r[wire.MemoryResource] = float64(o.Memory)
	}
	if o.TimeLimit > 0 {
		r[state.SecondsResource] = o.TimeLimit.Seconds()
	}
	if len(r) == 0 {
		return nil
	}
	return r
}

// release withdraws a task's attempt from the scheduler, if it has one.
func (m *Machine) release(b *batch, index int) {
	serial, active := b.active[index]
	if !active {
		return
	}

	delete(b.active, index)
	if len(b.active) == 0 {
		b.active = nil
	}

	client := b.client()
	n := len(m.out.Release)
	if n == 0 || m.out.Release[n-1].Client != client || m.out.Release[n-1].Last {
		m.out.Release = append(m.out.Release, Release{Client: client})
		n++
	}
	m.out.Release[n-1].Keys = append(m.out.Release[n-1].Keys, b.key(index, serial))
}

// Adopt returns the tasks to add for the attempts that a worker is running for an earlier scheduler.
func (m *Machine) Adopt(runs []wire.RunningTask) (all []state.AddBatchTasks) {
	for _, run := range runs {
		b, index, serial := m.parseKey(run.Key)
		if b == nil || !b.recovered || b.cancelled != "" || len(b.awaits) > 0 {
			continue
		}
		if b.task(index).state != pending || serial < b.serial(index) {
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

// RecordRuns records which attempts are running. It is called periodically rather than for each
// task, since most short commands never need it.
func (m *Machine) RecordRuns(now time.Time, runs []state.BatchRun) {
	for _, r := range runs {
		if b := m.batches[r.Task.Batch]; b != nil && r.Attempt > int(b.task(r.Task.Index).started) {
			m.record(b, &record.BatchEvent{
				Time:    now,
				Started: []record.BatchStart{{Index: r.Task.Index, Attempt: uint32(r.Attempt)}},
			})
		}
	}
}

// Report records the outcome of an attempt. Workers repeat outcomes, and report them in any
// order after a restart. The first success is final, whichever attempt it belongs to.
func (m *Machine) Report(now time.Time, worker string, o *wire.Outcome) {
	b := m.batches[o.Task.Batch]
	index := o.Task.Index
	if b == nil || b.ID != o.Task.ID || index < 1 || index > b.items.Count || b.task(index).state == done {
		return
	}

	t := b.task(index)
	current := b.serial(index)
	missed := min(max(o.Task.Serial-current, 0), maxRetries) // failures that were lost with a scheduler
	a := record.BatchAttempt{
		Index:    index,
		State:    done,
		Attempts: t.attempts + uint32(missed) + 1,
		Failures: t.failures,
		Worker:   worker,
		ExitCode: int16(o.ExitCode),
		Status:   textutil.Shorten(o.Status, maxDetail),
		Detail:   textutil.Shorten(o.Detail, maxDetail),
	}

	if seconds := o.Stop - o.Start; seconds >= 0 && seconds < math.MaxInt32 {
		a.Start = o.Start
		a.Seconds = float32(seconds)
	}

	switch {
	case o.Status == "": // the attempt succeeded
	case t.state == failed || o.Task.Serial < max(current, b.active[index]):
		return
	case o.Interrupted && b.cancelled == "":
		return // the scheduler has assigned it elsewhere
	case o.Interrupted:
		a.State = pending
	default:
		a.State = failed
		a.Failures = t.failures + uint16(missed) + 1
		if int(a.Failures) <= b.Options.Retries {
			a.State = pending
			b.retryQueue = append(b.retryQueue, index)
		}
	}

	m.placeOutput(b, &a, o)
	m.release(b, index)
	m.record(b, &record.BatchEvent{Time: now, Attempts: []record.BatchAttempt{a}})

	if limit := b.Options.MaxFailures; a.State == failed && limit > 0 && b.failed-b.failedBefore >= limit {
		m.cancel(now, b, fmt.Sprintf("the batch reached --max-failures=%d", limit))
	}
}

// placeOutput reserves room in the batch's file for the output of an attempt.
func (m *Machine) placeOutput(b *batch, a *record.BatchAttempt, o *wire.Outcome) {
	size := int64(len(o.Stdout.Data) + len(o.Stderr.Data))
	if size == 0 {
		return
	}

	offset := max(b.outputEnd, int64(len(OutputVersionLine)))
	size += OutputHeaderSize
	if offset+size > MaxOutput {
		a.Offset = -1
		return
	}

	a.Offset = int32(offset)
	a.Length = int32(size)
	m.out.Writes = append(m.out.Writes, Write{Batch: b.Number, Offset: offset, Outcome: o})
}

// Notify handles a message from the scheduler to a batch's client. It concerns a task only if
// no worker has reported an outcome, for example because the task killed its workers.
func (m *Machine) Notify(now time.Time, msg wire.Msg) {
	switch msg := msg.(type) {
	case *wire.TaskErred:
		m.fail(now, msg.Key, msg.ExceptionText)
	case *wire.KeyInMemory:
		m.fail(now, msg.Key, "the worker did not report an outcome")
	case *wire.CancelledKeys:
		for _, k := range msg.Keys {
			if b, _ := m.attempt(k); b != nil {
				m.cancel(now, b, "a client cancelled one of its tasks")
			}
		}
	case *wire.Restart:
		m.CancelAll(now, "the cluster was restarted")
	}
}

// attempt returns the active attempt with key k. The batch is nil if there is none.
func (m *Machine) attempt(k wire.Key) (*batch, wire.BatchTask) {
	b, index, serial := m.parseKey(k)
	if b == nil {
		return nil, wire.BatchTask{}
	}

	if current, active := b.active[index]; !active || current != serial {
		return nil, wire.BatchTask{}
	}
	return b, wire.BatchTask{Batch: b.Number, ID: b.ID, Index: index, Serial: serial}
}

func (m *Machine) fail(now time.Time, k wire.Key, text string) {
	b, t := m.attempt(k)
	if b == nil {
		return
	}

	detail, _, _ := strings.Cut(text, "\n")
	detail = strings.ReplaceAll(detail, k.String(), strconv.Itoa(t.Index)) // so that equal causes are grouped

	stderr := []byte("gdask: " + text + "\n")
	m.Report(now, "", &wire.Outcome{
		Task:     t,
		Status:   "not completed",
		Detail:   detail,
		ExitCode: 1,
		Stderr:   wire.CapturedOutput{Data: stderr, Size: int64(len(stderr))},
	})
}

// IsClient reports whether a client ID belongs to batches.
func IsClient(id string) bool {
	number, ok := strings.CutPrefix(id, "batch-")
	return id == singleTaskClient || (ok && strings.Trim(number, "0123456789") == "")
}

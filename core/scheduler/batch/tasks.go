package batch

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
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
		if b.unsynced > 0 || b.held || (b.recovered && recovering) {
			return false
		}

		if b.hasOwnJobs {
			b.isFeeding = b.unstarted() > 0
			return !b.isFeeding
		}

		size := window(threads)
		room := size - len(b.active)
		limit := b.Options.Limit
		if limit > 0 && limit <= size {
			room = limit - len(b.active)
		} else if room < size/4 && !b.requeued { // adding tasks in groups is cheaper
			return false
		}

		b.requeued = false
		e := b.newTasks()
		for range min(room, b.unstarted()) {
			index := b.nextIndex()
			b.activate(&e, index, b.serial(index))
		}

		e.Backlog = b.unstarted()
		if limit > 0 {
			e.Backlog = min(e.Backlog, max(limit-len(b.active), 0))
		}
		if len(e.Tasks) > 0 || (e.Backlog != b.backlog && !b.settled) {
			all = append(all, e)
			b.backlog = e.Backlog
		}

		b.isFeeding = b.unstarted() > 0
		return !b.isFeeding
	})

	return all
}

// Starting reports whether some batch has tasks that are ready but not in the scheduler yet.
func (m *Machine) Starting() bool {
	return slices.ContainsFunc(m.feeding, func(b *batch) bool { return b.unstarted() > 0 })
}

// HasBacklog reports whether some batch will add more tasks to the scheduler. It is called on every
// tick, so its cost does not depend on the number of settled batches.
func (m *Machine) HasBacklog() bool {
	isDelaying := func(b *batch) bool { return len(b.delayed) > 0 }
	return m.waiting > 0 || m.Starting() || slices.ContainsFunc(m.delaying, isDelaying)
}

// nextIndex returns the next task to start. There must be one.
func (b *batch) nextIndex() int {
	for {
		b.next = b.cancelledTasks.skip(b.next)
		index := b.next
		if len(b.retryQueue) > 0 {
			index = b.retryQueue[0]
			b.retryQueue = b.retryQueue[1:]
		} else {
			b.next++
		}

		_, active := b.active[index]
		if _, delayed := b.delayed[index]; !active && !delayed && b.isUnfinished(index) {
			return index
		}
	}
}

func (b *batch) newTasks() state.AddBatchTasks {
	e := state.AddBatchTasks{
		Client:        b.client(),
		Program:       "batches of one task",
		Batch:         b.reference(),
		Limit:         b.Options.Limit,
		Group:         b.Options.Request.Group,
		Lineage:       b.Options.Lineage,
		Interruptions: b.interruptions,
	}
	if !b.isSingle() {
		e.Program = state.BatchProgramPrefix + e.Batch
	}
	return e
}

// activate adds an attempt to e.
func (b *batch) activate(e *state.AddBatchTasks, index, serial int) {
	number := b.addAttempt(index, serial, e.Running)
	d := wire.TaskDef{
		Key:      b.key(index, serial),
		RunSpec:  wire.Opaque{Raw: b.Spec},
		Runtime:  b.Runtime,
		Order:    int64(index),
		Priority: b.Options.Priority,
		Timeout:  b.Options.TimeLimit.Seconds(),

		Workers:    b.Options.Workers,
		AllowOther: b.Options.AllowOtherWorkers,
	}

	if len(e.Tasks) > 0 {
		d.Resources = e.Tasks[0].Resources
	} else {
		d.Resources = needs(&b.Options)
	}

	e.Tasks = append(e.Tasks, d)
	e.Retried = append(e.Retried, int(b.task(index).failures) < b.Options.Retries)
	e.FailedAt = append(e.FailedAt, b.failedAt(index))
	e.Items = append(e.Items, &wire.BatchItem{
		Task:        wire.BatchTask{Batch: b.Number, ID: b.ID, Index: index, Serial: serial},
		BatchName:   b.Name,
		Attempt:     number,
		ReportStart: true,
		OwnGPUs:     b.Options.Request.GPUs > 0,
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
		r[state.SecondsResource] = timeNeeded(o).Seconds()
	}
	if len(r) == 0 {
		return nil
	}
	return r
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

	if current, active := b.active[index]; !active || current.serial != serial {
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

	m.Report(now, "", &wire.Outcome{
		Task:     t,
		Status:   notCompleted,
		Detail:   detail,
		ExitCode: 1,
		Stderr:   errorOutput(text),
	})
}

// notCompleted is the status of a task that failed without an outcome.
const notCompleted = "not completed"

func errorOutput(text string) wire.CapturedOutput {
	data := []byte("gdask: " + text + "\n")
	return wire.CapturedOutput{Data: data, Size: int64(len(data))}
}

// IsClient reports whether a client ID belongs to batches.
func IsClient(id string) bool {
	number, ok := strings.CutPrefix(id, "batch-")
	return id == singleTaskClient || (ok && strings.Trim(number, "0123456789") == "")
}

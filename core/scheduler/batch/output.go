package batch

import (
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/wire"
)

// Layout of a batch's output file; see core/scheduler/journal/FORMAT.md.
const (
	OutputVersionLine = "gdask output 1\n"
	OutputHeaderSize  = 32
)

// OutputLost is the status of a task whose command succeeded, but whose output is incomplete.
const OutputLost = "output lost"

// Write stores the output of one attempt.
type Write struct {
	Batch   int64
	Offset  int64
	Outcome *wire.Outcome
	Err     error // set by the store
}

// Loss identifies output that is missing from the store.
type Loss struct {
	Task   wire.BatchTask
	Offset int64
	Reason string
}

// placeOutput reserves room in the batch's file for the output of an attempt.
func (m *Machine) placeOutput(b *batch, a *record.BatchAttempt, o *wire.Outcome) {
	size := len(o.Stdout.Data) + len(o.Stderr.Data)
	if size > 0 {
		a.Offset = max(b.outputEnd, int64(len(OutputVersionLine)))
		a.Length = int32(size + OutputHeaderSize)
		a.Spill = o.Spill
		m.out.Writes = append(m.out.Writes, Write{Batch: b.Number, Offset: a.Offset, Outcome: o})
	}

	if size > 0 && a.State == done {
		if b.storing == nil {
			b.storing = map[int64]bool{}
		}
		b.storing[a.Offset] = true
	}
	if len(b.storing) > 0 && b.unfinished() <= 1 {
		m.out.Urgent = true
	}
}

// FailUnwritten changes the records of the attempts whose writes failed, so that the journal
// never has a task as done without its output.
func (o *Output) FailUnwritten() {
	for _, w := range o.Writes {
		if w.Err == nil {
			continue
		}

		for _, r := range o.Records {
			e := record.BatchEvents.ValueIn(r)
			if e == nil || e.Batch != w.Batch {
				continue
			}

			for i := range e.Attempts {
				if a := &e.Attempts[i]; a.Offset == w.Offset && a.State == done {
					a.State = failed
					a.ExitCode = 1
					a.Status = OutputLost
					a.Detail = textutil.Shorten(w.Err.Error(), maxDetail)
				}
			}
		}
	}
}

// Stored reports that the store has finished some writes. A batch does not succeed before that.
func (m *Machine) Stored(now time.Time, writes []Write) {
	for _, w := range writes {
		b := m.batchOf(w.Outcome.Task)
		if b == nil || !b.storing[w.Offset] {
			continue
		}

		if w.Err != nil {
			m.LoseOutput(now, Loss{Task: w.Outcome.Task, Offset: w.Offset, Reason: w.Err.Error()})
			m.checkMaxFailures(now, b)
		}

		delete(b.storing, w.Offset)
		if len(b.storing) == 0 {
			b.storing = nil
			m.update(b)
		}
	}
}

// LoseOutput fails tasks that were done, so that a retry repeats them.
func (m *Machine) LoseOutput(now time.Time, losses ...Loss) {
	for _, l := range losses {
		b := m.batchOf(l.Task)
		if b == nil {
			continue
		}

		if t := b.task(l.Task.Index); t.state != done || t.offset != l.Offset {
			continue
		}

		hadSucceeded := b.succeeded()
		lost := &record.BatchLoss{Index: l.Task.Index, Reason: textutil.Shorten(l.Reason, maxDetail)}
		m.record(b, &record.BatchEvent{Time: now, Lost: lost})
		if hadSucceeded {
			m.reopenDependents(b, false)
		}
	}
}

func (b *batch) applyLoss(l *record.BatchLoss) {
	t := b.taskAt(l.Index)
	if t == nil || t.state != done {
		return
	}

	b.count(l.Index, -1)
	t.state = failed
	t.cause = b.causes.add(cause{exitCode: 1, status: OutputLost, detail: l.Reason})
	b.count(l.Index, 1)
}

// CheckSpill returns an error unless a task may store output.
func (m *Machine) CheckSpill(t wire.BatchTask) error {
	if b := m.batchOf(t); b == nil || b.task(t.Index).state == done {
		return fmt.Errorf("task %d of batch %d is done or was deleted", t.Index, t.Batch)
	}
	return nil
}

// batchOf returns the batch of a task, or nil if there is no such task.
func (m *Machine) batchOf(t wire.BatchTask) *batch {
	b := m.batches[t.Batch]
	if b == nil || b.ID != t.ID || t.Index < 1 || t.Index > b.items.Count {
		return nil
	}
	return b
}

// mayHaveOutput reports whether a finished attempt has output in the store, or perhaps in files.
func (b *batch) mayHaveOutput(t task) bool { return t.offset != 0 || (b.hasFiles && t.attempts > 0) }

// earlierAttempts returns the attempts before the one that describes a task.
func (b *batch) earlierAttempts(index int, isRunning bool) []task {
	if latest := b.task(index); isRunning && b.mayHaveOutput(latest) {
		return append(slices.Clip(b.earlier[index]), latest)
	}
	return b.earlier[index]
}

// markReusedLogs keeps the tasks of a job script from showing what a later batch has written to the same files.
func (m *Machine) markReusedLogs(b *batch, tasks []Task) {
	if b.jobScript == "" {
		return
	}

	byLog := map[string]*Task{}
	for i := range tasks {
		byLog[tasks[i].Files[0]] = &tasks[i]
	}
	delete(byLog, "")

	for _, other := range m.batches {
		if other == b || !other.overwritesLogs() || other.changed.Before(b.Submitted) {
			continue
		}

		mark := func(log string, start float64) {
			if t := byLog[log]; t != nil && t.State != Running && start > float64(t.Started.UnixMicro())/1e6 {
				t.OutputLost = other.title() + " has written to " + log + " since"
				t.Files = [2]string{}
			}
		}

		if other.hasOwnJobs {
			for _, t := range other.tasks {
				mark(other.workers.get(t.worker).logs[0], t.start)
			}
			continue
		}

		// Workers fill in the names, which is too slow for all tasks. The same script gives the same name at the same index.
		for i := range tasks {
			if index := tasks[i].Index; index <= len(other.tasks) {
				mark(other.files(&Task{Index: index, Fields: other.items.Row(index)})[0], other.task(index).start)
			}
		}
	}
}

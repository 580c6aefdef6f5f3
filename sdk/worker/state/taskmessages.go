package state

import (
	"cmp"
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// slabSize is the number of messages allocated together. Allocating them individually
// would account for most of a worker's garbage.
const slabSize = 64

type slabs struct {
	finished []wire.TaskFinished
	times    []wire.StartStop
}

func (s *slabs) taskFinished() *wire.TaskFinished {
	if len(s.finished) == 0 {
		s.finished = make([]wire.TaskFinished, slabSize)
	}
	f := &s.finished[0]
	s.finished = s.finished[1:]
	return f
}

func (s *slabs) startStop(e *Done) []wire.StartStop {
	if e.DiskRead != nil {
		return []wire.StartStop{*e.DiskRead, {Action: "compute", Start: e.Start, Stop: e.Stop}}
	}

	if len(s.times) == 0 {
		s.times = make([]wire.StartStop, slabSize)
	}

	one := s.times[:1:1]
	s.times = s.times[1:]
	one[0] = wire.StartStop{Action: "compute", Start: e.Start, Stop: e.Stop}
	return one
}

// sendFinished reports t's value to the scheduler. If the value was not just produced by
// a run, e is nil.
func (m *Machine) sendFinished(t *Task, e *Done) *wire.TaskFinished {
	msg := m.slabs.taskFinished()
	msg.Key = t.Key
	msg.RunID = t.RunID
	msg.Nbytes = t.Nbytes
	msg.Typename = t.Type
	msg.Status = "OK"

	if e != nil {
		msg.StartStops = t.withTransfers(m.slabs.startStop(e))
		msg.Value = e.Encoded
		if p := e.Python; p != nil {
			msg.Type = p.Class
			msg.Thread = p.Thread
			msg.Metadata = p.Metadata
		}
	}

	m.out.Send = append(m.out.Send, msg)
	return msg
}

func (m *Machine) sendErred(t *Task, e *Done) *wire.TaskErred {
	msg := &wire.TaskErred{
		Key:           t.Key,
		RunID:         t.RunID,
		Status:        "error",
		Exception:     t.Failure.Exception,
		Traceback:     t.Failure.Traceback,
		ExceptionText: t.Failure.Text,
		TracebackText: t.Failure.TracebackText,
		KnownErrors:   t.Failure.KnownErrors,
		FailedTask:    t.Failure.Input,
	}

	if e != nil {
		msg.StartStops = t.withTransfers(m.slabs.startStop(e))
	}

	m.out.Send = append(m.out.Send, msg)
	return msg
}

func sortTasks(ts []*Task) {
	slices.SortFunc(ts, func(a, b *Task) int { return cmp.Compare(a.Key, b.Key) })
}

// transferList is a linked list of input transfers, most recent first.
type transferList struct {
	wire.StartStop
	previous *transferList
}

// recordTransfer attributes a transfer to one of the tasks waiting for its values. As in
// Dask, it is reported only once, even if it served many tasks.
func (m *Machine) recordTransfer(e *Gathered) {
	if e.Stop <= e.Start {
		return
	}

	for i := range e.Items {
		t := m.tasks.Get(e.Items[i].Key)
		if t == nil || e.Items[i].Err != nil {
			continue
		}

		for _, w := range t.waiters {
			if !w.outdated() {
				phase := wire.StartStop{Action: "transfer", Start: e.Start, Stop: e.Stop, Source: e.Peer}
				w.task.transfers = &transferList{StartStop: phase, previous: w.task.transfers}
				return
			}
		}
	}
}

// withTransfers returns the timings of t's transfers followed by those in run.
func (t *Task) withTransfers(run []wire.StartStop) []wire.StartStop {
	if t.transfers == nil {
		return run
	}

	var all []wire.StartStop
	for n := t.transfers; n != nil; n = n.previous {
		all = append([]wire.StartStop{n.StartStop}, all...)
	}

	t.transfers = nil
	return append(all, run...)
}

package state

import (
	"slices"

	"github.com/gdask/gdask/sdk/wire"
)

// The scheduler says when each result and input is read again; see wire.NextUses. That is only a forecast,
// since clients can add and cancel tasks. It decides what is spilled and when, but never frees a value.

// nextUse is the latest forecast for a value. The zero value means that there is none.
type nextUse struct {
	position float32 // of the next reader in its graph, if planned
	planned  bool    // a task that is not assigned here will read the value
	never    bool    // the scheduler will free the value when the assigned tasks have finished
}

// nextUseOfResult returns the forecast for the result of t, which has just been assigned.
func (t *Task) nextUseOfResult() nextUse {
	if uses := t.Msg.NextUses; uses != nil {
		return t.nextUseAfter(uses.Result)
	}
	return nextUse{}
}

// nextUseOfInput is like nextUseOfResult for input i.
func (t *Task) nextUseOfInput(i int) nextUse {
	if uses := t.Msg.NextUses; uses != nil && i < len(uses.Inputs) {
		return t.nextUseAfter(uses.Inputs[i])
	}
	return nextUse{}
}

func (t *Task) nextUseAfter(distance int64) nextUse {
	return nextUse{
		position: float32(t.priority[2] + float64(distance)),
		planned:  distance > 0,
		never:    distance == wire.NoNextUse,
	}
}

// isReadLater orders spillOrder.planned.
func isReadLater(a, b *Task) bool {
	// A small value costs a file and frees almost nothing.
	if aIsSmall, bIsSmall := a.Nbytes < orderedSize, b.Nbytes < orderedSize; aIsSmall != bIsSmall {
		return bIsSmall
	}

	// A forecast is not updated if its reader runs elsewhere, so an earlier graph's forecasts may be obsolete.
	if a.priority[1] != b.priority[1] {
		return a.priority[1] < b.priority[1]
	}
	return a.nextUse.position > b.nextUse.position
}

// expectRelease records that d's last reader has finished. The scheduler's free-keys is a round trip away, and a task that
// needs room before it arrives would otherwise spill d or other values for nothing.
func (m *Machine) expectRelease(d *Task) {
	if m.config.Memory.Limit > 0 && d.Nbytes >= large {
		m.memory.expiring = append(m.memory.expiring, d)
	}
}

// expiringBytes returns the size of the values in memory that the scheduler is about to free.
func (m *Machine) expiringBytes() (total int64) {
	mem := &m.memory
	mem.expiring = slices.DeleteFunc(mem.expiring, func(t *Task) bool { return t.location != spillable || t.dependents > 0 })
	for _, t := range mem.expiring {
		total += t.Nbytes
	}
	return total
}

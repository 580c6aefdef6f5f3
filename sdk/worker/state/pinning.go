package state

import "slices"

// A Dask task may modify its inputs. A file that is written meanwhile would lack the change
// and yet replace the value, so the inputs are pinned in memory while the task runs.

// mayModifyInputs reports whether t, which is about to start, is a Dask task.
func (t *Task) mayModifyInputs() bool { return t.Msg.Runtime == "python" }

// awaitsWrite reports whether t must wait for an input to reach the disk, because it is too
// large to pin in memory. The task then uses it in its file.
func (m *Machine) awaitsWrite(t *Task) bool {
	if m.memory.writingBytes == 0 || !t.mayModifyInputs() {
		return false
	}
	return slices.ContainsFunc(t.Deps, func(d *Task) bool { return d.location == beingWritten && m.isOversized(d) })
}

// useInputs records that t is about to start.
func (m *Machine) useInputs(t *Task) {
	t.pinsInputs = t.mayModifyInputs()

	for _, d := range t.Deps {
		if t.pinsInputs {
			d.pins++
			m.MarkModified(d)
		}
		m.MarkUsed(d)
	}
}

// unpinInputs reverses useInputs. It may be called repeatedly.
func (t *Task) unpinInputs() {
	if !t.pinsInputs {
		return
	}

	t.pinsInputs = false
	for _, d := range t.Deps {
		d.pins--
	}
}

// MarkModified records that Python code is getting t's value and may modify it. A write in
// progress is abandoned.
func (m *Machine) MarkModified(t *Task) {
	if t.location == beingWritten {
		m.memory.writingBytes -= t.Nbytes
		m.addToSpillList(t)
	}

	// Peers now need the GIL to fetch it from here, and a scattered value may have no other holder.
	if t.Scattered {
		t.mapped = false
	}
}

package state

import "github.com/gdask/gdask/sdk/wire"

// valueLocation is the location of the value of a task in state Memory.
type valueLocation uint8

const (
	noValue      valueLocation = iota // the task has no value
	spillable                         // in memory and eligible for spilling
	beingWritten                      // in memory until the write completes
	unspillable                       // in memory and cannot be spilled
	onDisk
)

// memory tracks what occupies the worker's memory.
type memory struct {
	writingBytes int64 // size of the values being written
	spillOrder
	monitor
	needs
}

// Spill instructs the worker to write a value to disk. The worker must respond with
// Spilled or SpillFailed.
type Spill struct {
	Key    wire.Key
	Data   any
	Nbytes int64
	Type   string

	task  *Task
	epoch uint32
}

// Spilled reports that a value has been written to disk. Data replaces the task's value.
type Spilled struct {
	Spill     Spill
	Data      any
	DiskBytes int64
}

// SpillFailed reports that a value could not be written and remains in memory. Permanent
// indicates that a retry would also fail.
type SpillFailed struct {
	Spill     Spill
	Permanent bool
}

// Unspilled reports that a value was read back from disk. From is the placeholder that
// Data replaces.
type Unspilled struct {
	Key  wire.Key
	From any
	Data any

	// Hosted indicates that Data appears in Output.FreedValues when it is no longer needed,
	// which is immediately if the value stays on disk.
	Hosted bool

	// Modified indicates that the file is outdated.
	Modified bool
}

// Lost reports that a value is unreadable because its file is corrupt or its program host
// exited. From is the task's placeholder for the value.
type Lost struct {
	Key  wire.Key
	From any
}

// addValue accounts for a new value and may spill others. If the value is already on
// disk, diskBytes is its file size; otherwise it is 0.
func (m *Machine) addValue(t *Task, diskBytes int64) {
	m.stats.InMemory++
	m.stats.Managed += t.Nbytes

	if diskBytes > 0 {
		m.markOnDisk(t, diskBytes)
		return
	}

	m.memory.added += t.Nbytes
	if t.Actor { // actors are never spilled
		m.spillToTarget()
		return
	}

	m.addToSpillList(t)
	if m.isOversized(t) && m.canWrite() {
		m.spill(t)
	}
	m.spillToTarget()
}

// removeValue reverses addValue.
func (m *Machine) removeValue(t *Task) {
	m.stats.InMemory--
	m.stats.Managed -= t.Nbytes
	if t.location != onDisk {
		m.memory.freed += t.Nbytes
	}

	switch t.location {
	case spillable:
		m.removeFromSpillList(t)
	case beingWritten:
		m.memory.writingBytes -= t.Nbytes
	case onDisk:
		m.dropFile(t)
	}

	m.freeHosted(t)
	t.location = noValue
	t.Scattered = false
	t.usedAt = 0
	t.nextUse = nextUse{}
	m.memory.dirty = true
}

// freeHosted releases t's value if it is in a program host.
func (m *Machine) freeHosted(t *Task) {
	if t.Hosted {
		m.out.FreedValues = append(m.out.FreedValues, t.Data)
		t.Hosted = false
	}
}

// discardResult frees an unneeded result that is on disk or in a program host.
func (m *Machine) discardResult(e *Done) {
	switch {
	case e.DiskBytes > 0:
		m.out.DropFiles = append(m.out.DropFiles, e.Data)
	case e.Hosted:
		m.out.FreedValues = append(m.out.FreedValues, e.Data)
	}
}

func (m *Machine) markOnDisk(t *Task, diskBytes int64) {
	t.location = onDisk
	t.diskBytes = diskBytes
	m.stats.OnDisk++
	m.stats.SpilledMemory += t.Nbytes
	m.stats.SpilledDisk += diskBytes
}

// dropFile schedules the removal of a value's file.
func (m *Machine) dropFile(t *Task) {
	m.stats.OnDisk--
	m.stats.SpilledMemory -= t.Nbytes
	m.stats.SpilledDisk -= t.diskBytes
	t.diskBytes = 0
	m.out.DropFiles = append(m.out.DropFiles, t.Data)
}

// MarkUsed records an access to t's value and marks it as most recently used. A spilled
// value stays on disk until a task reads it.
func (m *Machine) MarkUsed(t *Task) {
	switch t.location {
	case spillable:
		if m.memory.head != t && !t.needed && !t.planned {
			m.removeFromSpillList(t)
			m.addToSpillList(t)
		}
	case noValue, onDisk:
		return
	}

	m.stats.Reads++
	m.stats.ReadBytes += t.Nbytes
}

// bytesInMemory returns the size of the in-memory values that are not being spilled.
func (m *Machine) bytesInMemory() int64 {
	return m.stats.Managed - m.stats.SpilledMemory - m.memory.writingBytes
}

// spillToTarget spills values until the rest fit within the target.
func (m *Machine) spillToTarget() {
	target := m.config.Memory.Target
	if excess := m.bytesInMemory() - target; target > 0 && excess > 0 {
		m.spillBytes(excess-m.expiringBytes(), nil)
	}
}

func (m *Machine) spill(t *Task) {
	m.removeFromSpillList(t)
	t.location = beingWritten
	t.epoch++
	m.memory.writingBytes += t.Nbytes

	m.out.Spill = append(m.out.Spill, Spill{
		Key:    t.Key,
		Data:   t.Data,
		Nbytes: t.Nbytes,
		Type:   t.Type,
		task:   t,
		epoch:  t.epoch,
	})
}

// isBeingWritten reports whether s is still current. Its value may have been freed or
// replaced since it was issued.
func (s *Spill) isBeingWritten() bool {
	return s.task != nil && s.task.location == beingWritten && s.task.epoch == s.epoch
}

func (m *Machine) handleSpilled(e *Spilled) {
	m.writeSucceeded()
	if !e.Spill.isBeingWritten() {
		m.out.DropFiles = append(m.out.DropFiles, e.Data)
		return
	}

	t := e.Spill.task
	m.memory.writingBytes -= t.Nbytes
	m.memory.written += t.Nbytes
	m.memory.freed += t.Nbytes
	m.memory.dirty = true

	m.freeHosted(t)
	t.Data = e.Data
	m.markOnDisk(t, e.DiskBytes)
}

func (m *Machine) handleSpillFailed(e *SpillFailed) {
	if !e.Permanent {
		m.writeFailed()
	}

	if !e.Spill.isBeingWritten() {
		return
	}

	t := e.Spill.task
	m.memory.writingBytes -= t.Nbytes

	if e.Permanent {
		t.location = unspillable
		m.spillToTarget() // spill other values instead
		return
	}
	m.addToSpillList(t)
}

func (m *Machine) handleUnspilled(e *Unspilled) {
	t := m.tasks.Get(e.Key)
	current := t != nil && t.location == onDisk && t.Data == e.From
	if current {
		m.memory.arrived += t.Nbytes
		m.memory.readBack += t.Nbytes
	}

	if !current || m.staysOnDisk(t, e) {
		if e.Hosted {
			m.out.FreedValues = append(m.out.FreedValues, e.Data)
		}
		return
	}

	m.memory.added += t.Nbytes
	m.dropFile(t)
	t.Data = e.Data
	t.Hosted = e.Hosted
	t.mapped = false
	m.addToSpillList(t)

	if m.isOversized(t) && t.pins == 0 && m.canWrite() {
		m.spill(t)
	}
	m.spillToTarget()
}

// staysOnDisk reports whether to keep the file of a value that was read back, instead of the value.
func (m *Machine) staysOnDisk(t *Task, e *Unspilled) bool {
	switch {
	case e.Modified:
		return false
	case m.isOversized(t):
		return true
	case e.Hosted:
		return false // its task may modify it
	}

	// If no other task is waiting for it, keeping its file saves writing a value.
	return t.dependents <= 1 && t.Nbytes >= orderedSize && m.isMemoryLow(0)
}

// isOversized reports whether keeping t's value in memory would evict everything else.
func (m *Machine) isOversized(t *Task) bool {
	target := m.config.Memory.Target
	return target > 0 && t.Nbytes > target
}

// handleLost reports lost values to the scheduler so that they are recomputed.
func (m *Machine) handleLost(lost []Lost) {
	for i := range lost {
		t := m.tasks.Get(lost[i].Key)
		if t == nil || (t.location != onDisk && !t.Hosted) || t.Data != lost[i].From {
			continue
		}
		m.out.Send = append(m.out.Send, &wire.ReleaseWorkerData{Key: t.Key, StimulusID: "value-lost"})
		m.release(t)
	}
}

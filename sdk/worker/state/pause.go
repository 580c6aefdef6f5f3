package state

// ForceResume resumes a paused worker even though memory is low.
type ForceResume struct{}

func (m *Machine) forceResume() {
	if m.paused {
		m.memory.pauseDisabled = true
		m.out.Memory.Status = "running"
		m.out.Memory.MemoryShort = true
	}
}

// resumeIfStuck ends a pause that would otherwise last forever, because no running task
// could free memory, nothing can be spilled, and garbage collection does not help. It
// requests a restart, unless that would lose values or seceded tasks, in which case the
// worker resumes in the current process. A worker with a full disk stays paused: more
// tasks would only get it killed, and a new process could not store its values either.
func (m *Machine) resumeIfStuck(e *MemorySample) {
	mem := &m.memory
	canFree := m.slots.executing > 0 || mem.hasSpillable() || mem.writingBytes > 0
	if e.Status != "paused" || m.config.Memory.Pause <= 0 || m.out.Memory.Status != "" || canFree {
		mem.stuckSince = e.Now
		return
	}
	if e.Now-mem.stuckSince < stuckPauseTimeout {
		return
	}

	if e.Collected == 0 {
		mem.nextCollection = e.Now // no task is running, so a last collection slows nothing down
		m.requestGC()
		return
	}

	mem.stuckSince = e.Now + stuckPauseRepeat - stuckPauseTimeout
	if m.slots.longRunning > 0 || m.stats.InMemory > m.stats.OnDisk {
		m.forceResume()
		return
	}
	m.out.Memory.Restart = true
}

// pauseOrResume updates the paused status. It pauses only if garbage collection does not help.
func (m *Machine) pauseOrResume(e *MemorySample) {
	limits := &m.config.Memory
	if e.Process < limits.Resume {
		m.memory.pauseDisabled = false
	}

	needed := e.Process + m.memory.awaited
	pausedLongEnough := m.memory.freesAtOnce || e.Now-m.memory.pausedSince >= minPause
	recovered := needed < limits.Floor || (needed < limits.Resume && pausedLongEnough)

	switch {
	case limits.Pause <= 0:
	case needed > limits.Pause:
		m.requestGC()
		if e.Status == "running" && !m.releases(m.garbage(), true) && !m.memory.pauseDisabled {
			m.out.Memory.Status = "paused"
			m.memory.pausedSince = e.Now
		}
	case e.Status == "paused" && recovered:
		m.out.Memory.Status = "running"
	case e.Status == "paused":
		m.requestGC() // so that garbage does not prolong the pause
	}

	if e.Status == "running" && needed <= limits.Pause {
		m.memory.awaited = 0 // set again if a task still waits
	}
}

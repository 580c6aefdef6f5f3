package state

// TaskPrograms returns the programs of all known tasks, in any order and possibly repeated.
func (m *Machine) TaskPrograms() (programs []string) {
	for _, l := range m.placement.restrictions {
		if l.tasks > 0 {
			programs = append(programs, l.program)
		}
	}
	return programs
}

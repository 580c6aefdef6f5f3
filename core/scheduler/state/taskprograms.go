package state

// TaskPrograms returns the programs of all known tasks, in any order and possibly repeated.
// For Python tasks, that is the ID of their environment.
func (m *Machine) TaskPrograms() (programs []string) {
	for _, l := range m.placement.restrictions {
		if l.tasks > 0 {
			programs = append(programs, l.storedProgram())
		}
	}
	return programs
}

// storedProgram returns the ID under which the program store holds the tasks' program.
func (l *restrictions) storedProgram() string {
	if l.environment != nil {
		return l.sentID()
	}
	return l.program
}

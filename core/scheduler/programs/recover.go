package programs

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// record returns the journal record of an accepted program.
func (e *entry) record() record.Record {
	saved := record.Program{Since: e.since, Clients: slices.Clone(e.clients), Environment: e.environment, Base: e.base}
	for _, x := range e.executables {
		saved.Executables = append(saved.Executables, record.Executable(x))
	}
	return record.Programs.Put(e.id, saved)
}

// check returns an error if the scheduler does not accept a program or environment.
func (p *Programs) check(e *entry) error {
	if e.environment {
		return p.checkEnvironment(e.executables)
	}
	return p.checkExecutables(&delivery.Offer{Program: e.id, Executables: e.executables})
}

// Recover adds the programs that the previous scheduler accepted, if this one would accept
// them too.
func (p *Programs) Recover(s *record.State) {
	for _, saved := range record.Programs.All(s) {
		e := &entry{
			id:      saved.Key,
			since:   saved.Value.Since,
			clients: slices.Clone(saved.Value.Clients),
			waiting: map[string]int{},

			environment: saved.Value.Environment,
			base:        saved.Value.Base,
		}
		for _, x := range saved.Value.Executables {
			e.executables = append(e.executables, delivery.Executable(x))
		}

		if len(e.executables) == 0 || p.check(e) != nil {
			continue
		}

		p.mu.Lock()
		p.entries[e.id] = e
		p.mu.Unlock()
	}
}

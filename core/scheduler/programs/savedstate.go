package programs

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/program/delivery"
)

// Saved is an accepted program, saved for the next scheduler. The executables remain in
// the store. Later releases read this type, so fields may be added but must never change
// meaning.
type Saved struct {
	ID          string
	Executables []delivery.Executable
	Since       time.Time
	Clients     []string
}

// Save returns the accepted programs.
func (p *Programs) Save() (all []Saved) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(p.entries)) {
		if e := p.entries[id]; !e.since.IsZero() {
			all = append(all, Saved{id, e.executables, e.since, e.clients})
		}
	}
	return all
}

// Restore adds the programs accepted by the previous scheduler, if this scheduler accepts
// programs.
func (p *Programs) Restore(all []Saved) {
	for _, s := range all {
		if p.checkExecutables(&delivery.Offer{Program: s.ID, Executables: s.Executables}) != nil || len(s.Executables) == 0 {
			continue
		}
		p.mu.Lock()
		if p.entries[s.ID] == nil {
			p.entries[s.ID] = &entry{id: s.ID, executables: s.Executables, since: s.Since, clients: s.Clients, waiting: map[string]int{}}
		}
		p.mu.Unlock()
	}
}

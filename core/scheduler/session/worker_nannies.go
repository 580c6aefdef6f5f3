package session

import (
	"maps"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/clock"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
)

// startingNanny is a nanny that has registered but whose worker has not.
type startingNanny struct {
	gdask  bool       // it supports gdask's protocol extensions
	hybrid bool       // it runs both Go and Python code
	name   string     // worker name, if the nanny reported it
	since  clock.Time // when it last registered; startingNannyTimeout counts from here

	withheld bool // set by WithholdPythonPlugins: it gets no Python plugins before its worker joins
}

// startingNannyTimeout is how long a startingNanny is remembered.
const startingNannyTimeout = time.Minute

// AddNanny remembers a nanny until its worker joins.
func (s *Session) AddNanny(address, worker string, gdask, hybrid bool) {
	_, known := s.startingNannies[address]
	s.startingNannies[address] = startingNanny{gdask: gdask, hybrid: hybrid, name: worker, since: s.now}
	s.uploads.catalog.SetNanny(address, record.Nanny{Hybrid: hybrid})
	if !known {
		s.driver.Notify(NanniesChanged{})
	}
}

// hasHybridNanny reports whether a worker's nanny runs both Go and Python code.
func (s *Session) hasHybridNanny(w *Worker) bool {
	if n := s.uploads.catalog.Nanny(w.Nanny); n != nil {
		return n.Hybrid
	}

	// It registered with a scheduler that left no record. Only classes that isolate their tasks are an exception.
	return w.Nanny != "" && w.GDask && w.pythonStart != ""
}

// WithholdPythonPlugins keeps Python plugins from a nanny until its worker joins.
func (s *Session) WithholdPythonPlugins(nanny string) {
	if n, ok := s.startingNannies[nanny]; ok {
		n.withheld = true
		s.startingNannies[nanny] = n
	}
}

// PreparingWorkers returns the names of workers that have not joined yet but whose
// nannies have registered.
func (s *Session) PreparingWorkers() (names []string) {
	for _, n := range s.startingNannies {
		if n.name != "" {
			names = append(names, n.name)
		}
	}
	return names
}

// NanniesWithoutWorker returns the addresses of nannies whose workers have not joined yet.
func (s *Session) NanniesWithoutWorker(gdask bool) (addresses []string) {
	for _, address := range slices.Sorted(maps.Keys(s.startingNannies)) {
		if n := s.startingNannies[address]; n.gdask == gdask || (n.hybrid && !n.withheld) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// expireStartingNannies forgets nannies whose workers did not join in time.
func (s *Session) expireStartingNannies() {
	for address, n := range s.startingNannies {
		if s.now.Sub(n.since) > startingNannyTimeout {
			delete(s.startingNannies, address)
			s.driver.Notify(NanniesChanged{})
		}
	}
}

// RestartingNannies returns the gdask nannies that have no worker to learn of a shutdown from.
func (s *Session) RestartingNannies() []string {
	hasWorker := map[string]bool{}
	for _, w := range s.workers {
		hasWorker[w.Nanny] = hasWorker[w.Nanny] || w.Duty() != state.Starting
	}

	nannies := slices.Concat(s.NanniesWithoutWorker(true), s.machine.RestartingNannies())
	nannies = slices.DeleteFunc(nannies, func(address string) bool { return hasWorker[address] })
	slices.Sort(nannies)
	return slices.Compact(nannies)
}

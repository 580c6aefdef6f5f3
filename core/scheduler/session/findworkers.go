package session

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/comm"
)

// Worker returns the worker at an address, or nil if there is none.
func (s *Session) Worker(address string) *Worker { return s.workers[address] }

// NumWorkers returns the number of workers.
func (s *Session) NumWorkers() int { return len(s.workers) }

// Workers iterates over the workers in no particular order.
func (s *Session) Workers() iter.Seq[*Worker] { return maps.Values(s.workers) }

// ListWorkers returns all workers in the order they joined.
func (s *Session) ListWorkers() []*Worker {
	all := slices.AppendSeq(make([]*Worker, 0, len(s.workers)), s.Workers())
	slices.SortFunc(all, compareWorkers)
	return all
}

func compareWorkers(a, b *Worker) int {
	return cmp.Or(a.Joined.Compare(b.Joined), strings.Compare(a.Address, b.Address))
}

// FindWorkers returns the workers that match names, without duplicates. If names is nil,
// it returns all workers.
func (s *Session) FindWorkers(names []string) []*Worker {
	return matchWorkers(s.ListWorkers(), names)
}

// FindAwaited is like FindWorkers, for the previous scheduler's workers that may still return.
func (s *Session) FindAwaited(names []string) []state.AbsentWorker {
	return slices.DeleteFunc(s.AbsentWorkers(), func(a state.AbsentWorker) bool {
		return s.workers[a.Address] != nil || len(matchWorkers([]*Worker{{Address: a.Address, Name: a.Name}}, names)) == 0
	})
}

// NotReplaced removes the workers whose address, name or nanny is registered.
func (s *Session) NotReplaced(workers []state.AbsentWorker) []state.AbsentWorker {
	if len(workers) == 0 {
		return nil
	}

	taken := s.registeredAddresses()
	for _, w := range s.workers {
		taken[w.Name] = true
	}
	return slices.DeleteFunc(workers, func(w state.AbsentWorker) bool {
		return taken[w.Address] || taken[w.Name] || (w.Nanny != "" && taken[w.Nanny])
	})
}

func matchWorkers(all []*Worker, names []string) []*Worker {
	if names == nil {
		return all
	}

	var found []*Worker
	for _, n := range names {
		address := n
		if strings.Contains(n, ":") { // only addresses need normalizing
			address, _ = comm.ReadAddress(n)
		}

		for _, w := range all {
			if (w.hasName(n) || w.hasName(address)) && !slices.Contains(found, w) {
				found = append(found, w)
			}
		}
	}

	return found
}

func (w *Worker) hasName(name string) bool {
	if name == "" {
		return false
	}
	return name == w.Address || name == w.Name || name == message.Host(w.Address) ||
		strings.HasSuffix(w.Address, "://"+name)
}

// ScatterTargets returns the running workers that match names, as in FindWorkers. For a
// Python client it omits those that could not start Python, and those on standby that it did
// not name, unless no others remain.
func (s *Session) ScatterTargets(names []string, python bool) []*Worker {
	running := slices.DeleteFunc(s.FindWorkers(names), func(w *Worker) bool {
		return w.Status != "running" || s.machine.IsSwitching(w.Address)
	})
	able := slices.DeleteFunc(slices.Clone(running), func(w *Worker) bool {
		return python && (w.Withdrawn[runtimes.Python] != "" || (w.Standby && names == nil))
	})
	if len(able) == 0 {
		return running
	}
	return able
}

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

// Holder returns the worker that has the address or the name of a rejected one, or nil if there is none.
func (s *Session) Holder(rejected *Worker) *Worker {
	for _, w := range s.sortedWorkers {
		if w.Address == rejected.Address || w.Name == rejected.Name {
			return w
		}
	}
	return nil
}

// NumWorkers returns the number of workers.
func (s *Session) NumWorkers() int { return len(s.workers) }

// Workers iterates over the workers in no particular order.
func (s *Session) Workers() iter.Seq[*Worker] { return maps.Values(s.workers) }

// ListWorkers returns all workers in the order they joined.
func (s *Session) ListWorkers() []*Worker { return append([]*Worker{}, s.sortedWorkers...) }

// compareWorkers orders workers by the time they joined, and then by address.
func compareWorkers(a, b *Worker) int {
	return cmp.Or(a.Joined.Compare(b.Joined), strings.Compare(a.Address, b.Address))
}

// FindWorkers returns the workers that match names, without duplicates. If names is nil,
// it returns all workers.
func (s *Session) FindWorkers(names []string) []*Worker {
	// A single address needs no pass over all workers.
	if len(names) == 1 && s.workers[names[0]] != nil {
		return []*Worker{s.workers[names[0]]}
	}
	return matchWorkers(s.ListWorkers(), names)
}

// FindAwaited is like FindWorkers, for the previous scheduler's workers that may still return.
func (s *Session) FindAwaited(names []string) (found []state.AbsentWorker) {
	if s.machine.CountAwaited() == 0 {
		return nil
	}

	// These have not registered, so placeholders stand in for them in matchWorkers.
	var awaited []*Worker
	for _, a := range s.AbsentWorkers() {
		if s.workers[a.Address] == nil {
			awaited = append(awaited, &Worker{Address: a.Address, Name: a.Name, Nanny: a.Nanny})
		}
	}

	for _, w := range matchWorkers(awaited, names) {
		found = append(found, state.AbsentWorker{Address: w.Address, Name: w.Name, Nanny: w.Nanny})
	}
	return found
}

// ExcludeReplaced returns the absent workers whose address, name and nanny no registered worker or nanny has taken. It
// modifies its argument.
func (s *Session) ExcludeReplaced(workers []state.AbsentWorker) []state.AbsentWorker {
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

// matchWorkers returns the workers whose address, name, host or host:port is among names, ordered by the first
// name that they match.
func matchWorkers(all []*Worker, names []string) []*Worker {
	if names == nil {
		return all
	}

	// Going backward leaves each repeated name with its first position.
	positions := make(map[string]int, len(names))
	for i, name := range slices.Backward(names) {
		positions[name] = i
		if strings.Contains(name, ":") { // only addresses need normalizing
			address, _ := comm.ReadAddress(name)
			positions[address] = i
		}
	}
	delete(positions, "")

	matches := make([][]*Worker, len(names))
	for _, w := range all {
		_, hostPort, _ := strings.Cut(w.Address, "://")
		first := len(names)
		for _, alias := range [...]string{w.Address, w.Name, message.Host(w.Address), hostPort} {
			if i, ok := positions[alias]; ok {
				first = min(first, i)
			}
		}

		if first < len(names) {
			matches[first] = append(matches[first], w)
		}
	}
	return slices.Concat(matches...)
}

// ScatterTargets returns the running workers that match names, as in FindWorkers. For a
// Python client it omits those that could not start Python, and those on standby that it did
// not name, unless no others remain. bytes is the size of the data, or 0 if that is unknown.
func (s *Session) ScatterTargets(names []string, python bool, bytes int64) []*Worker {
	running := slices.DeleteFunc(s.FindWorkers(names), func(w *Worker) bool {
		return w.Duty() != state.Running
	})
	eligible := slices.DeleteFunc(slices.Clone(running), func(w *Worker) bool {
		return w.Absent() || (python && (w.Withdrawn[runtimes.Python] != "" || (w.Standby && names == nil)))
	})
	if len(eligible) == 0 {
		return running
	}

	// A value would be lost with a version that crashes.
	trusted := slices.DeleteFunc(slices.Clone(eligible), func(w *Worker) bool { return !s.machine.PrefersForScatter(w.Address, bytes) })
	if names == nil && len(trusted) > 0 {
		return trusted
	}
	return eligible
}

package engine

import (
	"sync"

	"github.com/gdask/gdask/sdk/worker/state"
)

// sharedStats gives other goroutines the state machine's counts. They change with every task and are rarely read, so
// the reader allocates the copy.
type sharedStats struct {
	mu       sync.Mutex
	current  state.Stats
	snapshot *state.Stats // what Load has returned since the last change, or nil
}

// Store replaces the counts, and reports whether they have changed.
func (s *sharedStats) Store(stats *state.Stats) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if *stats == s.current {
		return false
	}
	s.current = *stats
	s.snapshot = nil
	return true
}

// Load returns the counts. Two calls return the same pointer only if nothing has changed between them.
func (s *sharedStats) Load() *state.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.snapshot == nil {
		s.snapshot = new(s.current)
	}
	return s.snapshot
}

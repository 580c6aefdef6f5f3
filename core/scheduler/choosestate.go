package scheduler

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/statefile"
)

// stateQuery describes this scheduler to its state directory.
func (s *Scheduler) stateQuery() statefile.Query {
	return options.JournalQuery(&s.options, s.stateAddress(), s.Address())
}

// oldStatePaths returns where a release without a journal may have left the entry's state.
func (s *Scheduler) oldStatePaths(e *statefile.Entry) (paths []string) {
	q := s.stateQuery()
	if q.Base != "" {
		return []string{statefile.OldPath(filepath.Dir(e.Journal()), e.Name)}
	}
	if q.IsRandom || q.Name != "" {
		return nil
	}

	directory := cmp.Or(statefile.LegacyDirectory(), filepath.Dir(e.Journal()))
	for _, address := range slices.Compact(q.Addresses) {
		paths = append(paths, statefile.OldPath(directory, address))
	}
	return paths
}

// reportChoice says which journals are continued or ignored.
func (s *Scheduler) reportChoice(e *statefile.Entry) {
	if s.options.StateDirectory == "" {
		if problem := e.DefaultProblem(); problem != "" {
			s.log.Warn(problem)
		}
		return
	}

	if !s.options.StartEmpty && e.HasMoved(s.stateQuery().Addresses) {
		s.log.Warn("continuing the journal of a scheduler that had another address or host; "+
			"to keep schedulers apart, give each its own --journal-name", "journal", e.Name, "previous address", e.Address)
	}

	var ignored []string
	for _, other := range statefile.List(filepath.Dir(e.Journal())) {
		if other.Name != e.Name && other.HasState() {
			ignored = append(ignored, other.Name)
		}
	}
	if len(ignored) > 0 {
		s.log.Warn("ignoring other journals in the state directory; to continue one instead, stop its scheduler and "+
			"pass its name to --journal-name", "using", e.Name, "ignored", strings.Join(ignored, ", "))
	}
}

// claimState records that the entry, whose journal is locked, belongs to this scheduler.
func (s *Scheduler) claimState(e *statefile.Entry) {
	if s.options.StateDirectory == "" || !exists(e.Journal()) { // the journal reports an unusable directory
		return
	}

	if err := e.Claim(s.stateQuery().Owner, s.stateAddress()); err != nil {
		s.log.Warn("cannot record who uses the journal; the next scheduler may need --journal-name to find it",
			"journal", e.Name, "error", err)
	}
}

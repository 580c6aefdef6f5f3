package session

import (
	"slices"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// sharedResults follows the results that outlive their program, in datasets, queues and
// variables. One that has never been computed keeps its session's uploads in use. One that
// was merely lost with its worker does not, and the journal's tasks do not show the difference.
type sharedResults struct {
	recovered []wire.Key // the shared results in the journal at recovery, which EndInstallation retries if they failed

	// recordSharedResults updates these at each Commit.
	pending        []wire.Key // the last one is unfinished; the others may have finished since
	lenAtLastSweep int        // length of pending when all of it was last checked
	recorded       bool       // the value of record.UnfinishedResults in the journal
}

// recoverSharedResults reports whether the journal has unfinished tasks that need no program.
func (s *Session) recoverSharedResults(saved *record.State) (unfinished bool) {
	shared := &s.sharedResults

	// Datasets, queues and variables own results under names that belong to no registered client.
	isShared := func(owner string) bool {
		_, isClient := record.Clients.Get(saved, owner)
		return !isClient
	}

	for _, t := range saved.Tasks() {
		switch {
		case t.Definition == nil || (t.Amendment != nil && t.Amendment.Failure != nil):
		case slices.Contains(t.Clients, fireAndForget): // it releases each task that finishes
			unfinished = true
		case slices.ContainsFunc(t.Clients, isShared):
			shared.recovered = append(shared.recovered, t.Key)
		}
	}

	shared.recorded, _ = record.UnfinishedResults.Get(saved, "")
	if shared.recorded {
		shared.pending = slices.Clone(shared.recovered)
	}
	return unfinished || len(shared.pending) > 0
}

// recordSharedResults updates record.UnfinishedResults, given the state machine's latest
// records. It runs after every turn, so it takes amortized constant time per result.
func (s *Session) recordSharedResults(records []record.Record) {
	shared := &s.sharedResults
	for _, r := range records {
		want, ok := r.(*record.Want)
		if ok && want.Client != fireAndForget && s.clients[want.Client] == nil {
			shared.pending = append(shared.pending, want.Keys...)
		}
	}

	// One unfinished result decides the answer, so the whole list is checked only when it has doubled.
	if len(shared.pending) > 2*shared.lenAtLastSweep {
		shared.pending = slices.DeleteFunc(shared.pending, s.isResultSettled)
		shared.lenAtLastSweep = len(shared.pending)
	}
	for len(shared.pending) > 0 && s.isResultSettled(shared.pending[len(shared.pending)-1]) {
		shared.pending = shared.pending[:len(shared.pending)-1]
	}

	unfinished := len(shared.pending) > 0
	if unfinished != shared.recorded {
		shared.recorded = unfinished
		s.Record(record.UnfinishedResults.Put("", unfinished))
	}
}

// isResultSettled reports whether a result no longer waits to be computed. During recovery, a released task is
// undecided.
func (s *Session) isResultSettled(k wire.Key) bool {
	current, known := s.machine.State(k)
	return !known || current == state.Memory || current == state.Erred ||
		(current == state.Released && !s.machine.Recovering())
}

// retrySharedResults retries the recovered results that have failed since the restart.
func (s *Session) retrySharedResults() {
	var failed []wire.Key
	for _, k := range s.sharedResults.recovered {
		current, known := s.machine.State(k)
		if known && current == state.Erred {
			failed = append(failed, k)
		}
	}
	s.Apply(state.RetryKeys{Keys: failed})
}

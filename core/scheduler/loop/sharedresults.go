package loop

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
	recovered []wire.Key
	pending   []wire.Key // the last one is unfinished; the others may have finished since
	swept     int        // length of pending when all of it was last checked
	recorded  bool       // the journal has record.UnfinishedResults
}

// recoverSharedResults reports whether the journal has unfinished tasks that need no program.
func (l *Loop) recoverSharedResults(saved *record.State) (unfinished bool) {
	s := &l.sharedResults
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
			s.recovered = append(s.recovered, t.Key)
		}
	}

	s.recorded, _ = record.UnfinishedResults.Get(saved, "")
	if s.recorded {
		s.pending = slices.Clone(s.recovered)
	}
	return unfinished || len(s.pending) > 0
}

// recordSharedResults updates record.UnfinishedResults, given the state machine's latest
// records. It runs after every batch, so it takes amortized constant time per result.
func (l *Loop) recordSharedResults(records []record.Record) {
	s := &l.sharedResults
	for _, r := range records {
		want, ok := r.(*record.Want)
		if ok && want.Client != fireAndForget && l.Clients[want.Client] == nil {
			s.pending = append(s.pending, want.Keys...)
		}
	}

	if len(s.pending) > 2*s.swept {
		s.pending = slices.DeleteFunc(s.pending, l.isFinished)
		s.swept = len(s.pending)
	}
	for len(s.pending) > 0 && l.isFinished(s.pending[len(s.pending)-1]) {
		s.pending = s.pending[:len(s.pending)-1]
	}

	unfinished := len(s.pending) > 0
	if unfinished != s.recorded {
		s.recorded = unfinished
		l.Record(record.UnfinishedResults.Put("", unfinished))
	}
}

func (l *Loop) isFinished(k wire.Key) bool {
	s, known := l.Machine.State(k)
	return !known || s == state.Memory || s == state.Erred || (s == state.Released && !l.Machine.Recovering())
}

// retrySharedResults retries the recovered results that have failed since the restart.
func (l *Loop) retrySharedResults() {
	var failed []wire.Key
	for _, k := range l.sharedResults.recovered {
		s, known := l.Machine.State(k)
		if known && s == state.Erred {
			failed = append(failed, k)
		}
	}
	l.Apply(state.RetryKeys{Keys: failed})
}

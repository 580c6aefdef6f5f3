package session

import (
	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// BatchOverview returns the batches for the cluster's status.
func (s *Session) BatchOverview() []status.Batch {
	if s.batches.machine == nil {
		return []status.Batch{}
	}
	return s.batches.machine.Overview(s.machine, 20)
}

// BatchCounts returns the tasks of batches that the state machine does not hold, by task prefix.
func (s *Session) BatchCounts() map[string]batch.Counts {
	if s.batches.machine == nil {
		return nil
	}
	return s.batches.machine.Counts()
}

// BatchProblems returns the problems with batches that the state machine does not know of.
func (s *Session) BatchProblems() (problems []status.Reason) {
	if s.batches.machine == nil {
		return nil
	}

	if p := s.batches.store.Problem(); p != "" {
		problems = append(problems, status.NewReason("batch-directory", status.Problem,
			"batches are not being saved: %v", p).
			WithAdvice("Do not restart the scheduler until this is resolved, or finished commands run again."))
	}

	for _, r := range s.machine.Rests() {
		problems = append(problems, status.NewReason("resting-worker", status.Problem, "%v", r.String()).
			WithAdvice("Check that host's mounts, disks and software. It gets a task now and then, and more once one succeeds."))
	}
	return append(problems, s.batches.machine.Problems()...)
}

// AddStoreProblem tells the unsettled batches that they may be waiting for the disk.
func (s *Session) AddStoreProblem(all []batch.Summary) {
	for i := range all {
		b := &all[i]
		if problem := s.batches.store.Problem(); problem != "" && b.Reason == "" && !b.Settled() {
			b.Reason = "its results are not being saved: " + problem
		}
	}
}

// ExplainBatch explains the batch or the batch's task that k refers to. It returns nil if there is none.
func (s *Session) ExplainBatch(k wire.Key) []string {
	if s.batches.machine == nil {
		return nil
	}
	return s.batches.machine.Explain(s.machine, k)
}

// Explain explains a task, a task prefix or a batch.
func (s *Session) Explain(k wire.Key) []string {
	if lines := s.ExplainBatch(k); lines != nil {
		return lines
	}
	return s.machine.Explain(k)
}

package session

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/units"
)

// AcceptedWork reports the fire-and-forget tasks and the tasks of batches that have not run to their end.
// isFinal means that even a new worker would not solve the report's problem.
func (s *Session) AcceptedWork() (r acceptedwork.Report, isFinal bool) {
	var batches batch.Unfinished
	if s.batches.machine != nil {
		batches = s.batches.machine.Unfinished()
	}

	detached := s.machine.CountFireAndForget()
	isFinal = detached == 0 && len(batches.Active) == 0
	if !batches.Advances {
		r.Problem = s.machine.AcceptedWorkProblem(slices.Values(batches.Active))
	}

	// What has already failed to run is reported once there is nothing else to wait for.
	if r.Problem != "" || (isFinal && !batches.Advances) {
		refused, reason := s.machine.RefusedFireAndForget()
		detached += refused
		r.Problem = cmp.Or(r.Problem, batches.Problem, reason)
	}

	var parts []string
	if detached > 0 {
		parts = append(parts, units.Count(detached, "fire-and-forget task"))
	}
	if batches.Tasks > 0 {
		parts = append(parts, units.Count(batches.Tasks, "batch task"))
	}
	r.Tasks = strings.Join(parts, " and ")
	return r, isFinal
}

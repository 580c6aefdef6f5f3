package scheduler

import (
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const sweepInterval = 10 * time.Second

// startProgramSweeps keeps the programs in the journal's directory in step with the journal, until the scheduler closes.
// Without a journal, j is nil, and the sweeps only release unused environments.
func (s *Scheduler) startProgramSweeps(j *journal.Journal, saved *record.State) {
	inUse := func() (map[string]bool, bool) {
		ids := map[string]bool{}
		err := s.loop.Do(s.ctx, func() {
			for _, id := range s.loop.Machine().TaskPrograms() {
				ids[id] = true
			}
			for _, c := range s.loop.Machine().Clients() {
				ids[c.ID] = true
			}
			for _, u := range s.loop.Session().Uploads().All() {
				ids[u.Plugin.Program] = true
			}
		})

		if j == nil {
			return ids, err == nil
		}

		// Until the release of a task is on disk, a crash brings the task back.
		if err == nil {
			err = s.loop.Sync()
		}
		return ids, err == nil && j.Status().Problem == ""
	}

	// Earlier releases left their programs only in the cache.
	if j != nil && len(record.Programs.All(saved)) > 0 {
		s.requests.Programs.Sweep(s.ctx, inUse)
	}

	s.wg.Go(func() {
		for wait.Sleep(s.ctx, sweepInterval) == nil {
			s.requests.Programs.Sweep(s.ctx, inUse)
		}
	})
}

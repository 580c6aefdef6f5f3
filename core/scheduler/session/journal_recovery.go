package session

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

// Saved is what the previous scheduler left.
type Saved struct {
	State        *record.State
	Last         time.Time                // when it was last written
	Incomplete   string                   // why acknowledged changes may be missing, if they may
	Address      string                   // of this scheduler, which may differ from the previous one's
	OtherWorkers map[string]record.Worker // may reconnect although State does not list them
}

// Recover continues from the saved state, and makes the session produce records from then on. It must
// be called before any peer connects, and after OpenBatches if there are saved batches. It returns the
// uploads that unfinished tasks need, which the caller must enable.
func (s *Session) Recover(epoch wire.Epoch, saved Saved) []*uploads.Upload {
	s.journal.enabled = true
	s.journal.epoch = epoch
	s.journal.incomplete = saved.Incomplete
	s.coordination.address = saved.Address
	s.lastTick = s.wall.Round(0) // a slow recovery must not use up the time that peers have to reconnect

	needed := s.recoverUploads(saved)
	s.Apply(state.Recover{
		State:   saved.State,
		Epoch:   epoch.Number,
		Batches: s.batches.machine != nil && s.batches.machine.MayHaveRuns(s.wall),
		Hold:    s.uploads.admission.HoldPrograms,
		Grace:   s.config.WorkerGrace,
	})

	for _, e := range record.Clients.All(saved.State) {
		s.restoreClient(e.Key, e.Value)
	}
	s.Coordinate(coord.Recover{State: saved.State, Epoch: epoch.Number, Incomplete: saved.Incomplete})

	// These were restored only so that their futures and locks are released in the usual way.
	for _, c := range s.selectClients(func(c *Client) bool { return !c.Reconnects() }) {
		s.removeClient(c, "the scheduler restarted")
	}
	return needed
}

// restoreClient adds a client from the journal. It starts out disconnected, and its grace period begins now.
func (s *Session) restoreClient(id string, saved record.Client) {
	python, _ := wire.ParsePythonProgram(saved.Python)
	s.clients[id] = &Client{
		ID:               id,
		Program:          saved.Process,
		GDask:            saved.Go,
		Python:           python,
		pythonProgram:    saved.Python,
		prepared:         saved.Prepared,
		kind:             kindOf(id, saved.TaskWorker),
		taskWorker:       saved.TaskWorker,
		weight:           saved.Weight,
		host:             saved.Host,
		disconnectedAt:   s.now,
		schedulerAddress: cmp.Or(saved.Scheduler, s.coordination.address),
		restored:         true,
		resumes:          saved.Resumes,
		received:         saved.Received,
	}
	s.taskClients.Add(s.clients[id], saved.TaskWorker)
	s.Apply(s.clients[id].addEvent())
}

// Epoch identifies the scheduler, or is zero if it has no journal. It does not change after Recover,
// so any goroutine that serves a peer may call it.
func (s *Session) Epoch() wire.Epoch { return s.journal.epoch }

// Incomplete returns Saved.Incomplete. Like Epoch, it does not change after Recover.
func (s *Session) Incomplete() string { return s.journal.incomplete }

// AwaitsResults reports whether any of the keys may be held by a worker that has not reconnected
// since the scheduler restarted.
func (s *Session) AwaitsResults(keys []wire.Key) bool {
	if !s.machine.AwaitsWorkers() {
		return false
	}

	return slices.ContainsFunc(keys, func(k wire.Key) bool {
		current, known := s.machine.State(k)
		return known && current == state.Released
	})
}

// maxListedNames is the number of workers or keys that a report of losses names.
const maxListedNames = 10

// reportRecovery logs the end of a recovery, and adds its losses to the history.
func (s *Session) reportRecovery(r *state.Recovery) {
	if r.Tasks == 0 {
		return
	}

	s.log(hclog.Info, "recovery finished", "tasks", r.Tasks, "results", r.Results, "running", r.Running)

	var losses []string
	if n := len(r.AbsentWorkers); n > 0 {
		losses = append(losses, fmt.Sprintf("%s did not reconnect (%s)",
			units.Count(n, "worker"), abbreviateList(r.AbsentWorkers)))
	}
	if n := len(r.Lost); n > 0 {
		losses = append(losses, fmt.Sprintf("%s that cannot be recomputed, "+
			"such as scattered data or actors, could not be found (%s)",
			units.Count(n, "value"), abbreviateList(r.Lost)))
	}
	if len(losses) > 0 {
		s.ReportLoss("after the scheduler restarted, " + strings.Join(losses, ", and "))
	}
}

// ReportLoss logs what was lost in a restart, and adds it to the history.
func (s *Session) ReportLoss(text string) {
	s.log(hclog.Warn, text)
	s.Apply(state.Changed{Type: status.StateLost, By: "scheduler", Text: text})
}

// abbreviateList joins the first maxListedNames elements with commas, and shortens long ones.
func abbreviateList[T any](all []T) string {
	names := make([]string, 0, maxListedNames+1)
	for _, x := range all[:min(len(all), maxListedNames)] {
		names = append(names, fmt.Sprintf("%.100s", fmt.Sprint(x)))
	}

	if len(all) > maxListedNames {
		names = append(names, "...")
	}
	return strings.Join(names, ", ")
}

package scheduler

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/sharedspec"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/core/scheduler/uploads"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/status"
	"github.com/gdask/gdask/sdk/wire"
)

const (
	// portTimeout is how long the previous scheduler may take to notice a signal and
	// release its port. After that, it is assumed to be staying.
	portTimeout = 3 * time.Second

	// lockTimeout is how long it may then take to release the journal.
	lockTimeout = 3 * closeTimeout
)

// stateAddress returns the address that identifies the scheduler's journal. It is the
// configured listen address, because the contact address may differ on another host or in
// another container. If the port is chosen automatically, it is the contact address.
func (s *Scheduler) stateAddress() string {
	if a := s.options.Listen[0]; !strings.HasSuffix(a, ":0") {
		return a
	}
	return s.Address()
}

// isPreviousRunning reports whether another scheduler has this one's journal open.
func (s *Scheduler) isPreviousRunning() bool {
	if s.options.DisableJournal || s.stateAddress() == "" {
		return false
	}

	q := s.stateQuery()
	q.Owner = statefile.Owner{} // only a scheduler at this address can hold the port
	q.NoGuess = true
	entry, err := statefile.Choose(q)
	if err != nil {
		return false
	}

	if q.Base == "" && journal.IsLocked(filepath.Join(statefile.LegacyDirectory(), filepath.Base(entry.Journal()))) {
		return true
	}
	return journal.IsLocked(entry.Journal())
}

// listenAfterPrevious listens on address, giving a scheduler that is stopping there time
// to release it.
func (s *Scheduler) listenAfterPrevious(ctx context.Context, address string) error {
	deadline := time.Now().Add(portTimeout)
	for {
		running := s.isPreviousRunning() // checked first, since it may exit at any time
		_, err := s.listenOn(ctx, address)
		if err == nil || !running || time.Now().After(deadline) {
			return err
		}

		if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return err
		}
	}
}

// recoverState opens the journal and continues the previous scheduler's session. It runs
// before any peer connects.
func (s *Scheduler) recoverState(ctx context.Context) error {
	if s.options.DisableJournal {
		s.startProgramSweeps(nil, nil) //nolint:contextcheck // they outlive startup
		return s.recoverBatches(ctx, "")
	}

	locking, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()

	entry, release, err := statefile.Reserve(locking, s.stateQuery())
	defer release()
	if err == nil && s.options.StateDirectory == "" {
		err = entry.Migrate(locking, s.log)
	}
	if err != nil {
		return err
	}
	s.reportChoice(&entry)

	var pools []record.Record
	if s.options.StartEmpty {
		pools, err = s.moveStateAside(locking, &entry)
		if err != nil {
			return fmt.Errorf("scheduler: cannot move the saved state aside: %w", err)
		}
	}

	directory := entry.Journal()
	j, found, err := s.openJournal(locking, journal.Options{Directory: directory, Log: s.log})
	if err != nil {
		return unreadableState(err)
	}
	s.mu.Lock()
	s.journal = j
	s.mu.Unlock()

	old, err := statefile.ReadOld(found.State, s.oldStatePaths(&entry)...)
	if err != nil {
		return unreadableState(err)
	}

	if err := s.recoverBatches(ctx, directory); err != nil {
		return err
	}

	s.claimState(&entry)
	release()
	s.requests.Programs.SaveIn(filepath.Join(directory, "programs"))

	if old == nil { // the journal has a copy of what tasks share for each graph
		tasks := found.State.Tasks()
		new(sharedspec.Interner).Intern(len(tasks), func(i int) *wire.TaskDef { return tasks[i].Definition })
	}

	epoch := j.Begin()                      //nolint:contextcheck // the journal outlives startup
	s.wg.Go(func() { s.stopIfReplaced(j) }) //nolint:contextcheck // it outlives startup
	if len(pools) > 0 {
		found.Found = true
		found.State.Apply(pools...)
		j.Append(pools)
	}

	var oldWorkers map[string]record.Worker
	if old != nil {
		oldWorkers = old.Workers
		found.Found = true
		found.Clean = true
		found.Last = old.Saved
		found.State.Apply(old.Records...)
		j.Append(old.Records)
	}

	var needed []*uploads.Upload
	err = s.loop.Do(context.WithoutCancel(ctx), func() {
		if c := s.cluster(); c != nil {
			s.loop.Apply(state.SetWorkerPools{Pools: c.ExpectedPools()})
			c.Recover(j, found, func(e state.Event) { s.loop.Push(e) })
		}

		saved := session.Saved{
			State:        found.State,
			Last:         found.Last,
			Incomplete:   found.Incomplete,
			Address:      s.Address(),
			OtherWorkers: oldWorkers,
		}
		needed = s.loop.Recover(j, epoch, saved)
		s.reportRestart(found)
	})
	err = errors.Join(err, s.requests.Recover(ctx, found.State, needed))
	if err != nil {
		return err
	}

	s.startProgramSweeps(j, found.State) //nolint:contextcheck // they outlive startup
	if old == nil {
		return nil
	}
	return s.removeOldState(j, old) //nolint:contextcheck // the journal limits the wait
}

// removeOldState deletes a converted state file, once the journal has saved its content.
func (s *Scheduler) removeOldState(j *journal.Journal, old *statefile.Old) error {
	err := s.loop.Sync()
	if err != nil {
		return err
	}
	if j.Status().Problem != "" {
		return nil // the file is still the only copy
	}
	if err := os.Remove(old.Path); err != nil {
		s.log.Warn("failed to remove a state file that is now part of the journal", "error", err)
	}
	return nil
}

// cluster returns the pools that keep their state in the journal, or nil for a standalone scheduler.
func (s *Scheduler) cluster() loop.Cluster {
	c, _ := s.info.Pools().(loop.Cluster)
	return c
}

// recoverBatches continues the batches in the configured directory, or else in the one next to
// the journal, if there is a journal.
func (s *Scheduler) recoverBatches(ctx context.Context, journalDirectory string) error {
	directory := s.options.BatchDirectory
	if directory == "" && journalDirectory != "" {
		directory = batchDirectoryFor(journalDirectory)
		s.wg.Go(func() { s.removeOldBatches(filepath.Dir(journalDirectory)) })
	}
	if directory == "" {
		return nil
	}

	if err := s.requests.Batches.Recover(ctx, directory); err != nil {
		return unreadableState(err)
	}
	return nil
}

func batchDirectoryFor(journalDirectory string) string {
	return strings.TrimSuffix(journalDirectory, ".journal") + ".batches"
}

// removeOldBatches deletes the expired batches of clusters that were shut down, since no
// scheduler may ever start at their address again.
func (s *Scheduler) removeOldBatches(parent string) {
	entries, _ := os.ReadDir(parent) // the journal reports an unusable directory
	for _, e := range entries {
		address, ok := strings.CutSuffix(e.Name(), ".batches")
		if _, err := os.Lstat(filepath.Join(parent, address+".journal")); !ok || err == nil {
			continue
		}
		if err := store.RemoveIfExpired(filepath.Join(parent, e.Name())); err != nil {
			s.log.Debug("failed to delete old batches", "error", err)
		}
	}
}

// reportRestart logs the restart and adds it to the history. It must be called on the loop.
func (s *Scheduler) reportRestart(found journal.Recovered) {
	if s.options.StartEmpty {
		return
	}
	if !found.Found {
		s.reportBatches()
		return
	}

	how := "crashed or was killed"
	cause := history.Crashed
	if found.Clean {
		how = "was stopped"
		cause = ""
	}

	l := s.loop
	age := units.FormatSeconds(max(time.Since(found.Last), 0).Seconds())
	s.log.Warn(fmt.Sprintf("restored state from the previous scheduler, which %s, last written %s ago: %s; %s",
		how, age, s.describeRestored(found.State), startEmptyAdvice))

	l.Apply(state.RecordEvent{
		Type:  status.Recovered,
		By:    "scheduler",
		Cause: cause,
		Text:  "the scheduler restarted after it " + how,
	})

	if found.Incomplete != "" {
		l.Session().ReportLoss(found.Incomplete)
	}
}

// reportBatches logs the batches that a cluster left when it was shut down.
func (s *Scheduler) reportBatches() {
	batches := s.restoredBatches()
	if len(batches) == 0 {
		return
	}

	age := units.FormatSeconds(max(time.Since(batches[len(batches)-1].Submitted), 0).Seconds())
	s.log.Warn(fmt.Sprintf("restored %s, the last one submitted %s ago; %s",
		units.Count(len(batches), "batch"), age, startEmptyAdvice))
}

func (s *Scheduler) restoredBatches() []batch.Summary {
	if s.loop.Session().Batches() == nil {
		return nil
	}
	batches, _ := s.loop.Session().Batches().List(s.loop.Machine(), nil) // fails only for an unknown name
	return batches
}

// describeRestored counts what programs can find in the restored state.
func (s *Scheduler) describeRestored(saved *record.State) string {
	files, plugins := 0, 0
	for _, u := range uploads.Describe(time.Now(), s.loop.Session().Uploads().All()) {
		if u.File != "" {
			files++
		} else {
			plugins++
		}
	}

	var parts []string
	add := func(n int, noun string) {
		if n > 0 {
			parts = append(parts, units.Count(n, noun))
		}
	}
	add(len(saved.Tasks()), "task")
	add(len(record.Datasets.All(saved)), "dataset")
	add(len(record.Queues.All(saved)), "queue")
	add(len(record.Variables.All(saved)), "variable")
	add(len(record.Events.All(saved)), "event")
	add(len(record.Semaphores.All(saved))+len(record.MultiLocks.All(saved)), "lock")
	add(len(record.Metadata.All(saved)), "metadata value")
	add(files, "uploaded file")
	add(plugins, "plugin")
	add(len(s.restoredBatches()), "batch")
	add(len(record.Clients.All(saved)), "client")
	add(len(record.Workers.All(saved)), "worker")

	if len(parts) == 0 {
		return "only its history"
	}
	return strings.Join(parts, ", ")
}

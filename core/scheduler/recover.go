package scheduler

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/state/history"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
	"github.com/gdask/gdask/sdk/status"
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

// previousIsRunning reports whether another scheduler has this one's journal open.
func (s *Scheduler) previousIsRunning() bool {
	if s.options.DisableJournal || s.stateAddress() == "" {
		return false
	}
	directory, err := statefile.JournalDirectory(s.options.StateDirectory, s.stateAddress())
	return err == nil && journal.IsLocked(directory)
}

// listenAfterPrevious listens on address, giving a scheduler that is stopping there time
// to release it.
func (s *Scheduler) listenAfterPrevious(ctx context.Context, address string) error {
	deadline := time.Now().Add(portTimeout)
	for {
		running := s.previousIsRunning() // checked first, since it may exit at any time
		_, err := s.listenOn(ctx, address)
		if err == nil || !running || time.Now().After(deadline) || wait.Sleep(ctx, 20*time.Millisecond) != nil {
			return err
		}
	}
}

// recoverState opens the journal and continues the previous scheduler's session. It runs
// before any peer connects.
func (s *Scheduler) recoverState(ctx context.Context) error {
	if s.options.DisableJournal {
		return s.recoverBatches(ctx, "")
	}
	directory, err := statefile.JournalDirectory(s.options.StateDirectory, s.stateAddress(), s.Address())
	if err != nil {
		return err
	}
	locking, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	j, found, err := s.openJournal(locking, journal.Options{Directory: directory, Log: s.log})
	if err != nil {
		return fmt.Errorf("scheduler: %w", err)
	}
	s.mu.Lock()
	s.journal = j
	s.mu.Unlock()
	s.awaitOldRelease(locking)
	old, err := statefile.ReadOld(s.options.StateDirectory, found.State, s.stateAddress(), s.Address())
	if err != nil {
		return fmt.Errorf("scheduler: %w", err)
	}
	if err := s.recoverBatches(ctx, directory); err != nil {
		return err
	}
	epoch := j.Begin() //nolint:contextcheck // the journal outlives startup
	if old != nil {
		found.Found, found.Clean, found.Last = true, true, old.Saved
		found.State.Apply(old.Records...)
		j.Append(old.Records)
	}
	err = s.loop.Do(context.WithoutCancel(ctx), func() {
		s.loop.Recover(j, epoch, found)
		s.reportRestart(found)
	})
	if err = errors.Join(err, s.requests.Recover(ctx, found.State)); err != nil || old == nil {
		return err
	}
	if s.loop.Sync(); j.Status().Problem != "" { //nolint:contextcheck // the journal limits the wait
		return nil // the file is still the only copy
	}
	if err := os.Remove(old.Path); err != nil {
		s.log.Warn("failed to remove a state file that is now part of the journal", "error", err)
	}
	return nil
}

// recoverBatches continues the batches in the configured directory, or else in the one next to
// the journal, if there is a journal.
func (s *Scheduler) recoverBatches(ctx context.Context, journalDirectory string) error {
	directory := s.options.BatchDirectory
	if directory == "" && journalDirectory != "" {
		directory = strings.TrimSuffix(journalDirectory, ".journal") + ".batches"
		s.wg.Go(func() { s.removeOldBatches(filepath.Dir(journalDirectory)) })
	}
	if directory == "" {
		return nil
	}
	if err := s.requests.Batches.Recover(ctx, directory); err != nil {
		return fmt.Errorf("scheduler: %w", err)
	}
	return nil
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
		if err := store.RemoveIfOld(filepath.Join(parent, e.Name())); err != nil {
			s.log.Debug("failed to delete old batches", "error", err)
		}
	}
}

// awaitOldRelease waits for a scheduler of a release without a journal to exit. It releases
// the port before it writes its state file, and holds no lock, but it stays published.
func (s *Scheduler) awaitOldRelease(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	for schedulerfile.Find(s.Address()) != nil && wait.Sleep(ctx, 20*time.Millisecond) == nil {
	}
}

// reportRestart logs the restart and adds it to the history. It must be called on the loop.
func (s *Scheduler) reportRestart(found journal.Recovered) {
	if !found.Found {
		return
	}
	how, cause := "crashed or was killed", history.Crashed
	if found.Clean {
		how, cause = "was stopped", ""
	}
	l := s.loop
	s.log.Info("restored state from the previous scheduler, which "+how, "last write", time.Since(found.Last).Round(time.Millisecond).String()+" ago",
		"tasks", len(found.State.Tasks()), "clients", len(l.Clients), "workers", len(l.Machine.AbsentWorkers()))
	l.Apply(state.Happened{Type: status.Recovered, By: "scheduler", Cause: cause, Text: "the scheduler restarted after it " + how})
	if found.Incomplete != "" {
		l.ReportLoss(found.Incomplete)
	}
}

package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch/store"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/core/scheduler/statefile"
)

// startEmptyAdvice ends the messages about saved state.
const startEmptyAdvice = "--start-empty (scheduler.start-empty) moves the saved state aside and starts without it"

// moveStateAside moves everything that this scheduler would restore. It returns the records of
// the cluster's pools, which must carry over: nothing else would ever cancel their jobs.
func (s *Scheduler) moveStateAside(ctx context.Context, entry *statefile.Entry) ([]record.Record, error) {
	directory := entry.Journal()
	pools := s.savedPools(ctx, directory)
	journals := []string{directory}
	state := []string{directory}

	var separateBatches []string
	batches := cmp.Or(s.options.BatchDirectory, batchDirectoryFor(directory))
	if exists(batches) {
		batchJournal, outputs, err := store.Files(batches)
		if err != nil {
			return nil, err
		}

		journals = append(journals, batchJournal)
		if s.options.BatchDirectory == "" {
			state = append(state, batches)
		} else {
			// That directory may be a mount point, so only its content moves. The journal goes
			// last, because a scheduler deletes output that no journal refers to.
			separateBatches = slices.Concat(outputs, []string{batchJournal})
		}
	}

	for _, path := range journals {
		if !exists(path) {
			continue
		}
		unlock, err := journal.Lock(ctx, path, s.log)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}

	err := errors.Join(s.moveAside(separateBatches), s.moveAside(s.oldStatePaths(entry)))
	if err != nil {
		return nil, err
	}
	return pools, s.moveAside(state)
}

// savedPools returns the pools and jobs in a cluster's journal, if that is readable.
func (s *Scheduler) savedPools(ctx context.Context, directory string) (records []record.Record) {
	if s.cluster() == nil || !exists(directory) {
		return nil
	}

	j, found, err := journal.Open(ctx, journal.Options{Directory: directory, Log: s.log})
	if err == nil {
		err = j.Close(ctx)
	}
	if err != nil {
		s.log.Warn("cannot read the previous cluster's jobs; if it left Slurm jobs or pods, cancel them",
			"journal", directory)
		return nil
	}

	for _, e := range record.Pools.All(found.State) {
		records = append(records, record.Pools.Put(e.Key, e.Value))
	}
	for _, e := range record.Jobs.All(found.State) {
		records = append(records, record.Jobs.Put(e.Key, e.Value))
	}
	return records
}

// moveAside moves the paths that exist, all in one directory, to a new subdirectory of it.
func (s *Scheduler) moveAside(paths []string) error {
	paths = slices.DeleteFunc(paths, func(path string) bool { return !exists(path) })
	if len(paths) == 0 {
		return nil
	}

	parent := filepath.Dir(paths[0])
	aside, err := os.MkdirTemp(parent, "aside-"+time.Now().UTC().Format("20060102T150405Z")+"-")
	if err != nil {
		return err
	}
	for _, path := range paths {
		err = os.Rename(path, filepath.Join(aside, filepath.Base(path)))
		if err != nil {
			return err
		}
	}

	s.log.Warn("starting empty; to restore the saved state, "+
		"discard this session with `gdask stop`, then move the files back",
		"moved from", parent, "to", aside)
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// unreadableState adds the way out to an error from reading saved state. A timeout means that
// another scheduler has the state, which starting empty does not resolve.
func unreadableState(err error) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return fmt.Errorf("scheduler: %w", err)
	}
	return fmt.Errorf("scheduler: %w; %s", err, startEmptyAdvice)
}

// Package store keeps batches and their output in a directory. The format is described in
// core/scheduler/journal/FORMAT.md.
package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

const (
	// maxUnwritten is the amount of unwritten output at which batches stop starting tasks.
	maxUnwritten = 64 << 20

	// syncInterval spaces out the syncs of output files, which cost more than a short command.
	syncInterval = 20 * time.Millisecond

	// slowWrite is how long a write may take before it is reported.
	slowWrite = 10 * time.Second
)

// Store writes what a batch.Machine produces. Its methods are safe for concurrent use. Save,
// IsBacklogged and Problem never block on the disk.
type Store struct {
	directory string
	journal   *journal.Journal
	log       hclog.Logger
	wake      chan struct{} // the queue is not empty
	flushNow  chan struct{} // a caller is waiting for it
	done      chan struct{} // closed when the writer has exited

	mu        sync.Mutex
	queue     []change
	busySince time.Time // zero while the writer is idle
	unwritten int       // bytes of output
	closing   bool

	// These belong to the writer.
	itemFiles   map[string]string // by batch number
	lastFailure string            // as logged
}

// change is a unit of work. Its records go to the journal only after its output is on disk,
// so that an outcome never refers to output that a crash has lost.
type change struct {
	batch.Output
	urgent bool
	synced func()
}

func journalIn(directory string) string { return filepath.Join(directory, "journal") }

// Exists reports whether directory holds batches.
func Exists(directory string) bool {
	_, err := os.Lstat(journalIn(directory))
	return !errors.Is(err, fs.ErrNotExist)
}

// Open locks the directory, creating it if necessary, and returns a machine with its batches.
// While another process has the lock, Open waits until ctx is done.
func Open(ctx context.Context, directory string, log hclog.Logger) (*Store, *batch.Machine, error) {
	j, m, saved, err := load(ctx, directory, log)
	if err != nil {
		return nil, nil, err
	}
	j.Begin() //nolint:contextcheck // the journal outlives startup

	s := &Store{
		directory: directory,
		journal:   j,
		log:       log,
		itemFiles: map[string]string{},
		wake:      make(chan struct{}, 1),
		flushNow:  make(chan struct{}, 1),
		done:      make(chan struct{}),
	}

	for _, e := range record.Batches.All(saved) {
		s.itemFiles[e.Key] = e.Value.ItemsFile
	}
	s.removeStrayFiles(func(number string) bool {
		_, known := record.Batches.Get(saved, number)
		return known
	})

	go s.run()
	return s, m, nil
}

func load(ctx context.Context, directory string, logger hclog.Logger) (*journal.Journal, *batch.Machine, *record.State, error) {
	j, found, err := journal.Open(ctx, journal.Options{Directory: journalIn(directory), Log: logger, Batches: true})
	if err != nil {
		return nil, nil, nil, fmt.Errorf("batches: %w", err)
	}
	if found.Incomplete != "" {
		logger.Warn("some finished commands may run again", "reason", found.Incomplete)
	}

	m, err := restore(directory, found.State)
	if err != nil {
		return nil, nil, nil, errors.Join(err, j.Close(ctx))
	}
	return j, m, found.State, nil
}

func restore(directory string, saved *record.State) (m *batch.Machine, err error) {
	err = readItems(directory, saved)
	if err == nil {
		m, err = batch.New(saved)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the batches in %s: %w; move the directory aside%s",
			directory, err, journal.SalvageAdvice(directory, err))
	}
	return m, nil
}

// Save stores the machine's output, and then calls synced if it is not nil. Calls are made in
// order, also if the disk fails, and must not block. Set urgent if a caller is waiting.
func (s *Store) Save(out batch.Output, urgent bool, synced func()) {
	c := change{Output: out, urgent: urgent, synced: synced}

	s.mu.Lock()
	defer s.mu.Unlock()

	changesFiles := len(out.Writes)+len(out.Expired) > 0 || slices.ContainsFunc(out.Records, hasLongItems)
	if !changesFiles && len(s.queue) == 0 && s.busySince.IsZero() {
		s.appendRecords(&c) // saves waking the writer
		return
	}

	for _, w := range out.Writes {
		s.unwritten += len(w.Outcome.Stdout.Data) + len(w.Outcome.Stderr.Data)
	}

	s.queue = append(s.queue, c)
	signal(s.wake)
	if urgent || s.unwritten > maxUnwritten/4 {
		signal(s.flushNow)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Store) appendRecords(c *change) {
	s.journal.Append(c.Records)
	if c.synced != nil {
		s.journal.AfterSync(c.urgent, c.synced)
	}
}

// IsBacklogged reports whether the disk is not keeping up with the output.
func (s *Store) IsBacklogged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unwritten > maxUnwritten
}

// Problem returns the reason that batches are not being saved, or "".
func (s *Store) Problem() string {
	s.mu.Lock()
	since := s.busySince
	s.mu.Unlock()

	if !since.IsZero() && time.Since(since) > slowWrite {
		return fmt.Sprintf("a write to %s has not finished after %v; check its file system", s.directory, slowWrite)
	}
	return s.journal.Status().Problem
}

func (s *Store) run() {
	defer close(s.done)

	for range s.wake {
		select {
		case <-s.flushNow:
		case <-time.After(syncInterval):
		}

		s.mu.Lock()
		changes := s.queue
		bytes := s.unwritten
		closing := s.closing
		s.queue = nil
		s.busySince = time.Now()
		s.mu.Unlock()

		s.writeOutput(changes)
		for i := range changes {
			obsolete := s.writeItems(changes[i].Records)
			s.appendRecords(&changes[i])
			if obsolete {
				s.removeOldItems()
			}
		}

		s.mu.Lock()
		s.busySince = time.Time{}
		s.unwritten -= bytes
		s.mu.Unlock()

		if closing {
			return
		}
	}
}

// Close writes the remaining changes and unlocks the directory.
func (s *Store) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()

	signal(s.wake)
	signal(s.flushNow)

	select {
	case <-s.done:
	case <-ctx.Done(): // closing the journal then reports the error
	}
	return s.journal.Close(ctx)
}

// Offline returns a client that lists the batches in a directory and reads their output without
// a scheduler. Only deleting takes the lock or changes anything.
func Offline(ctx context.Context, directory string) (batch.Client, error) {
	saved, err := journal.Read(ctx, journalIn(directory))
	if err != nil {
		return nil, fmt.Errorf("batches: %w", err)
	}

	m, err := restore(directory, saved)
	if err != nil {
		return nil, err
	}
	m.Expire(time.Now())

	s := &Store{directory: directory}
	return func(ctx context.Context, op string, request []byte) ([]byte, error) {
		switch op {
		case batch.ListOp:
			return batch.Serve(request, func(r batch.ListRequest) ([]batch.Summary, error) {
				return s.listOffline(m, r.Batches)
			})
		case batch.DefinitionOp:
			return batch.Serve(request, m.Definition)
		case batch.DeleteOp:
			return batch.Serve(request, func(r batch.DeleteRequest) (struct{}, error) {
				return struct{}{}, deleteOffline(ctx, directory, r.Numbers)
			})
		case batch.ReadSpillOp:
			return batch.Serve(request, s.ReadSpill)
		case batch.TasksOp:
			return batch.Serve(request, func(r batch.TasksRequest) (batch.TasksPage, error) {
				page, number, err := m.Tasks(nil, r)
				if err == nil && r.Output {
					s.ReadOutput(number, &page)
				}
				return page, err
			})
		}

		return nil, errors.New("the cluster is not running")
	}, nil
}

// RemoveIfExpired deletes a directory of batches that no scheduler has written to for batch.MaxAge.
func RemoveIfExpired(directory string) error {
	entries, err := os.ReadDir(journalIn(directory))
	if err != nil || journal.MayBeInUse(journalIn(directory)) {
		return err
	}

	for _, e := range entries {
		if info, err := e.Info(); err != nil || time.Since(info.ModTime()) < batch.MaxAge {
			return err
		}
	}
	return os.RemoveAll(directory)
}

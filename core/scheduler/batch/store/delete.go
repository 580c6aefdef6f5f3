package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
)

const purgeTimeout = 2 * time.Minute

// Purge waits for the saved changes, and then removes the deleted batches from the journal's files.
func (s *Store) Purge(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, purgeTimeout, fmt.Errorf("timed out after %v", purgeTimeout))
	defer cancel()

	synced := make(chan struct{})
	s.Save(batch.Output{}, true, func() { close(synced) })
	select {
	case <-synced:
	case <-ctx.Done(): // Compact reports it
	}

	if problem := s.Problem(); problem != "" {
		err = errors.New(problem)
	} else {
		err = s.journal.Compact(ctx)
	}
	if err != nil {
		return fmt.Errorf("the items and environment may still be in %s: %w", journalIn(s.directory), err)
	}
	return nil
}

// deleteOffline deletes batches while no scheduler has their directory open.
func deleteOffline(ctx context.Context, directory string, numbers []int64) (err error) {
	lockCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	s, m, err := Open(lockCtx, directory, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(ctx)) }()

	m.Expire(time.Now())
	if err := m.Delete(numbers); err != nil {
		return err
	}

	s.Save(m.Drain(), true, nil)
	return s.Purge(ctx)
}

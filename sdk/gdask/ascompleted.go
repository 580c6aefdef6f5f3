package gdask

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/internal/client"
)

// Completed yields futures in the order in which they complete. Create one with
// [AsCompleted]. It is safe for concurrent use by multiple goroutines.
type Completed[F AnyFuture] struct {
	mu      sync.Mutex
	untyped *client.Completed // nil until the first future is added
	client  *client.Client
	err     error // error from AsCompleted
}

// AsCompleted returns a [Completed] that yields fs in the order in which they complete.
// The futures must all belong to the same client. More can be added at any time, even
// during iteration:
//
//	done := gdask.AsCompleted(futures...)
//	for f, err := range done.All(ctx) {
//		...
//		done.Add(more)
//	}
func AsCompleted[F AnyFuture](fs ...F) *Completed[F] {
	d := &Completed[F]{}
	d.err = d.Add(fs...)
	return d
}

// Add adds futures to d. It returns an error if they belong to a different client.
func (d *Completed[F]) Add(fs ...F) error {
	c, untyped, err := untypedFutures(fs)
	if err != nil || len(untyped) == 0 {
		return err
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.untyped == nil {
		d.untyped = c.NewCompleted()
		d.client = c
	}

	if d.client != c {
		return errDifferentClients
	}

	d.untyped.Add(untyped, slices.Clone(fs))
	return nil
}

// Len returns the number of futures that have been added but not yet returned.
func (d *Completed[F]) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.untyped == nil {
		return 0
	}
	return d.untyped.Count()
}

// Clear removes all futures from d.
func (d *Completed[F]) Clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.untyped != nil {
		d.untyped.Clear()
	}
}

// Next waits for a future to complete and returns it. It returns [ErrNoneLeft] if no
// futures remain, or the context's error if ctx is done first. A future that has already
// completed is returned even if ctx is done.
func (d *Completed[F]) Next(ctx context.Context) (F, error) {
	var zero F
	fs, err := d.next(ctx, 1)
	if err != nil {
		return zero, err
	}
	if len(fs) == 0 {
		return zero, ErrNoneLeft
	}
	return fs[0], nil
}

// All returns an iterator that yields each future as it completes, until none remain. If
// ctx is done first, the iterator yields the error with a zero future and stops.
func (d *Completed[F]) All(ctx context.Context) iter.Seq2[F, error] {
	return func(yield func(F, error) bool) {
		for {
			f, err := d.Next(ctx)
			if err == ErrNoneLeft { //nolint:errorlint // Next does not wrap it
				return
			}
			if !yield(f, err) || err != nil {
				return
			}
		}
	}
}

// Batches is like All, but each iteration yields all futures that have completed since
// the previous one.
func (d *Completed[F]) Batches(ctx context.Context) iter.Seq2[[]F, error] {
	return func(yield func([]F, error) bool) {
		for {
			fs, err := d.next(ctx, 0)
			if err == nil && len(fs) == 0 {
				return
			}
			if !yield(fs, err) || err != nil {
				return
			}
		}
	}
}

// next waits for at least one future to complete and returns up to limit completed
// futures, or all of them if limit is 0. It returns nil if no futures remain.
func (d *Completed[F]) next(ctx context.Context, limit int) ([]F, error) {
	d.mu.Lock()
	completed := d.untyped
	err := d.err
	d.mu.Unlock()

	if err != nil || completed == nil {
		return nil, err
	}

	for {
		more, err := completed.Wait(ctx)
		if err != nil {
			return nil, fmt.Errorf("gdask: wait for the next future: %w", err)
		}
		if !more {
			return nil, nil
		}

		taken := completed.Take(limit)
		if len(taken) == 0 { // another goroutine took them first
			continue
		}

		fs := make([]F, len(taken))
		for i, t := range taken {
			added, _ := t.Owner.([]F)
			fs[i] = added[t.Index]
		}
		return fs, nil
	}
}

package gdask

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/progress"
	"github.com/gdask/gdask/sdk/internal/client"
)

var errDifferentClients = errors.New("gdask: futures belong to different clients; make a separate call for each client")

// untypedFutures returns the underlying untyped futures and the client that they all belong to.
func untypedFutures[F AnyFuture](fs []F) (*client.Client, []*client.Future, error) {
	var c *client.Client
	out := make([]*client.Future, len(fs))
	for i, f := range fs {
		out[i] = f.untyped()
		if i == 0 {
			c = out[i].Client()
		} else if out[i].Client() != c {
			return nil, nil, errDifferentClients
		}
	}
	return c, out, nil
}

// Wait blocks until every future is done: finished, failed or cancelled. It returns an
// error if ctx is done, a future was cancelled, or the connection to the scheduler is
// lost. Wait does not report task failures; use [Future.Exception] for those.
func Wait[F AnyFuture](ctx context.Context, fs ...F) error {
	c, untyped, err := untypedFutures(fs)
	if err != nil || len(untyped) == 0 {
		return err
	}

	defer runtime.KeepAlive(fs)

	if err := c.Wait(ctx, untyped, false); err != nil {
		return fmt.Errorf("gdask: wait for %d futures: %w", len(fs), err)
	}
	return c.CancelledOrLost(untyped)
}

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

// Cancel cancels each of the futures; see [Future.Cancel].
func Cancel[F AnyFuture](fs ...F) { cancelFutures(fs, false) }

func cancelFutures[F AnyFuture](fs []F, force bool) {
	defer runtime.KeepAlive(fs)

	byClient := map[*client.Client][]*client.Future{}
	for _, f := range fs {
		untyped := f.untyped()
		c := untyped.Client()
		byClient[c] = append(byClient[c], untyped)
	}

	for c, futures := range byClient {
		c.Cancel(futures, force)
	}
}

// Release releases each of the futures; see [Future.Release].
func Release[F AnyFuture](fs ...F) {
	for _, f := range fs {
		f.Release()
	}
}

// FireAndForget makes the cluster run the futures' tasks to completion even if the
// futures are released first, in which case the results are discarded.
func FireAndForget[F AnyFuture](fs ...F) {
	defer runtime.KeepAlive(fs)

	for _, f := range fs {
		f.untyped().Client().FireAndForget(f.untyped())
	}
}

// progressInterval is how often Progress refreshes while no future completes.
const progressInterval = 100 * time.Millisecond

// Progress waits for all futures to complete and writes their progress to w, grouped by
// task prefix (normally the function name). On a terminal, it draws one bar per prefix
// and updates it in place. Otherwise it writes a line every few seconds and a final line
// at the end. Failed futures are counted but do not cause an error.
func Progress[F AnyFuture](ctx context.Context, w io.Writer, fs ...F) error {
	done := AsCompleted(fs...)
	display := progress.New(w, time.Now())
	kinds := newPrefixCounter(fs)
	defer func() { display.Finish(time.Now()) }()

	for done.Len() > 0 {
		display.Show(kinds.counts(), time.Now())
		batch, err := progressBatch(ctx, done)
		if err != nil {
			return err
		}

		for _, f := range batch {
			kinds.add(f)
		}
	}

	display.Show(kinds.counts(), time.Now())
	return done.err
}

// progressBatch waits up to progressInterval for futures to complete.
func progressBatch[F AnyFuture](ctx context.Context, done *Completed[F]) ([]F, error) {
	tickCtx, cancel := context.WithTimeout(ctx, progressInterval)
	defer cancel()

	batch, err := done.next(tickCtx, 0)
	if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return nil, nil
	}
	return batch, err
}

// prefixCounter counts futures by task prefix, in order of first appearance.
type prefixCounter struct {
	prefixes []progress.Prefix
	byName   map[string]int
}

func newPrefixCounter[F AnyFuture](fs []F) *prefixCounter {
	k := &prefixCounter{byName: map[string]int{}}
	for _, f := range fs {
		name := f.TaskKey().Prefix()
		i, known := k.byName[name]
		if !known {
			i = len(k.prefixes)
			k.byName[name] = i
			k.prefixes = append(k.prefixes, progress.Prefix{Name: name})
		}
		k.prefixes[i].Total++
	}
	return k
}

// add counts a completed future.
func (k *prefixCounter) add(f AnyFuture) {
	kind := &k.prefixes[k.byName[f.TaskKey().Prefix()]]
	kind.Done++
	if f.Status() != Finished {
		kind.Erred++
	}
}

func (k *prefixCounter) counts() []progress.Prefix {
	return append([]progress.Prefix(nil), k.prefixes...)
}

package gdask

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Stream calls the function for each item of a sequence of any length, and yields the
// results in the order of the items:
//
//	for n, err := range count.Stream(ctx, c, slices.Values(paths)) { ... }
//
// It sends the items in chunks, which it sizes from their measured durations, so that even calls
// of a few microseconds are efficient. It reads only a few chunks per thread ahead of the loop.
//
// An item that fails yields an [*ItemError], and the stream continues unless the loop breaks.
// Any other error, such as ctx's error or a panic in the sequence, is the last value. Breaking cancels
// the remaining calls.
//
// Retries and Timeout apply to each item. If a worker is lost, or an item crashes it or
// ignores its timeout, the other items of the chunk may run again.
//
// The sequence runs in another goroutine, and has returned when the loop ends. The exception is
// a sequence that is blocked, for example on a channel, which stops at its next item.
//
// A chunk holds about 25 ms of work and at most about 1 MiB. Stream reads up to four chunks
// per thread ahead, and sends items from a slow source as they arrive. Worker classes,
// admission plugins and the dashboard see one task per chunk, whose function is NAME.chunk.
// This task succeeds even if some of its items fail.
func (t *Task[A, R]) Stream(ctx context.Context, c *Client, items iter.Seq[A]) iter.Seq2[R, error] {
	return t.stream(ctx, c, items, true)
}

// StreamUnordered is like [Task.Stream], but yields results as they complete, so that a slow
// item does not delay other chunks.
func (t *Task[A, R]) StreamUnordered(ctx context.Context, c *Client, items iter.Seq[A]) iter.Seq2[R, error] {
	return t.stream(ctx, c, items, false)
}

// An ItemError reports that the call for one item of a stream failed.
type ItemError struct {
	Index int // position in the sequence, from 0
	Item  any
	Err   error // what [Task.Do] would have returned
}

// Error returns the item's index, the start of its value, and the call's error.
func (e *ItemError) Error() string {
	return fmt.Sprintf("item %d (%s): %v", e.Index, textutil.Shorten(fmt.Sprint(e.Item), 100), e.Err)
}

// Unwrap returns Err.
func (e *ItemError) Unwrap() error { return e.Err }

const (
	// fillTime is how long after one chunk the next is sent even though it is not full. The
	// items of a source that is slower than this are sent immediately.
	fillTime = 2 * time.Millisecond

	// sourceStopTime is how long a stream that ends early waits for its source, which may be blocked indefinitely.
	sourceStopTime = 250 * time.Millisecond
)

// stream is one iteration over a sequence. Only the goroutine of the caller's loop changes it.
type stream[A, R any] struct {
	task    *Task[A, R]
	client  *Client // without default options, which are part of options
	options Options
	ordered bool

	source  *source[A]
	read    int              // items taken from the source
	ended   bool             // the source has no more
	filling <-chan time.Time // fires fillTime after items were taken, and is nil from then on

	chunks   []*chunk[A, R] // all that have not been yielded, in the order of their items
	size     int            // number of items for the next chunk
	running  int            // chunks in that state
	started  int            // chunks that are running or done
	finished chan *chunk[A, R]
	runners  sync.WaitGroup // one goroutine for each running chunk
}

func (t *Task[A, R]) stream(ctx context.Context, c *Client, items iter.Seq[A], ordered bool) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		plain := *c
		plain.options = nil
		s := &stream[A, R]{
			task:     t,
			client:   &plain,
			options:  t.With(Options{Impure: true}).function(ctx).withClientOptions(c).options,
			ordered:  ordered,
			size:     1,
			finished: make(chan *chunk[A, R]),
		}

		err := cmp.Or(t.single.err, s.options.checkUnkeyed("Stream"))
		if err == nil {
			err = s.run(ctx, items, yield)
		}
		if err != nil {
			yield(*new(R), err)
		}
	}
}

// run returns nil once all results have been yielded or the loop has broken.
func (s *stream[A, R]) run(ctx context.Context, items iter.Seq[A], yield func(R, error) bool) error {
	if s.client.client.Info().Threads == 0 { // the clients of tasks do not watch the cluster
		s.client.client.RefreshInfo(ctx)
	}

	ctx, cancel := context.WithCancel(ctx)
	s.source = readSource(ctx, items)
	defer s.stop(cancel)

	for {
		s.startChunks(ctx)

		// This comes second, because a source that stopped for the context also counts as ended.
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		if ch := s.takeDone(); ch != nil {
			if !ch.yieldAll(yield) {
				return nil
			}
			continue
		}
		if s.ended && len(s.chunks) == 0 {
			return s.source.panicked
		}

		select {
		case ch := <-s.finished:
			if ch.fatal != nil {
				return ch.fatal
			}
			s.finish(ch)
		case <-s.filling:
			s.filling = nil
		case <-s.source.ready:
		case <-ctx.Done():
		}
	}
}

func (s *stream[A, R]) stop(cancel context.CancelFunc) {
	cancel()
	s.runners.Wait()

	select {
	case <-s.source.exited:
	case <-time.After(sourceStopTime):
	}
}

// startChunks keeps two chunks per thread in the cluster, which also lets an adaptive cluster
// grow. As many again may be done and wait for an earlier one.
func (s *stream[A, R]) startChunks(ctx context.Context) {
	limit := 2 * max(s.client.client.Info().Threads, 2)
	for i := 0; s.running < limit && ctx.Err() == nil; i++ {
		// The first chunk always starts, since all others may be waiting for it.
		if i > 0 && s.started >= 2*limit {
			return
		}
		if i == len(s.chunks) && !s.readChunk() {
			return
		}

		ch := s.chunks[i]
		if ch.state != chunkWaiting {
			continue
		}

		s.split(i, s.size)
		ch.state = chunkRunning
		s.running++
		s.started++
		s.runners.Go(func() {
			s.runChunk(ctx, ch)
			select {
			case s.finished <- ch:
			case <-ctx.Done():
			}
		})
	}
}

// readChunk adds a waiting chunk, and reports whether the source had one.
func (s *stream[A, R]) readChunk() bool {
	var items []A
	items, s.ended = s.source.take(s.size, s.filling == nil)
	if len(items) == 0 {
		return false
	}

	s.chunks = append(s.chunks, &chunk[A, R]{first: s.read, items: items})
	s.read += len(items)
	s.filling = time.After(fillTime)
	return true
}

// split leaves n items in chunk i, and moves any others to a new waiting chunk.
func (s *stream[A, R]) split(i, n int) {
	ch := s.chunks[i]
	if n < len(ch.items) {
		s.chunks = slices.Insert(s.chunks, i+1, &chunk[A, R]{first: ch.first + n, items: ch.items[n:]})
		ch.items = ch.items[:n]
	}
}

// finish records that a chunk is done, and sizes the next ones after it.
func (s *stream[A, R]) finish(ch *chunk[A, R]) {
	ch.state = chunkDone
	s.running--
	s.split(slices.Index(s.chunks, ch), len(ch.Values))

	n := int64(len(ch.Values))
	byTime := n * int64(targetChunkTime) / int64(max(ch.Took, 1))
	byBytes := n * (maxChunkBytes / 2) / max(ch.Bytes, 1)
	bySample := max(4*n, int64(s.size)) // a few items say little about the next
	estimate := int(min(byTime, byBytes, bySample))
	s.size = max(1, min(estimate, cmp.Or(s.options.BatchSize, maxChunkItems)))
}

// takeDone removes and returns a chunk whose results may be yielded, or nil.
func (s *stream[A, R]) takeDone() *chunk[A, R] {
	i := slices.IndexFunc(s.chunks, func(ch *chunk[A, R]) bool { return ch.state == chunkDone })
	if i < 0 || (s.ordered && i > 0) {
		return nil
	}

	ch := s.chunks[i]
	s.chunks = slices.Delete(s.chunks, i, i+1)
	s.started--
	return ch
}

func (ch *chunk[A, R]) yieldAll(yield func(R, error) bool) bool {
	for i, value := range ch.Values {
		err := ch.errs[i]
		if err != nil {
			err = &ItemError{Index: ch.first + i, Item: ch.items[i], Err: err}
		}
		if !yield(value, err) {
			return false
		}
	}
	return true
}

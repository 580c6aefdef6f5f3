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
// of a few microseconds are efficient.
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
// A chunk holds about 25 ms of work and at most about 1 MiB. Stream keeps two chunks per thread
// running, and sends items from a slow source as they arrive. Chunks that wait for a retry, for an
// earlier chunk, or after [Secede] do not count, so it may read up to 32 MiB of items and results ahead
// of the loop, or four chunks per thread if that is more. An adaptive cluster grows while the source waits.
//
// Worker classes, admission plugins and the dashboard see one task per chunk, whose function is
// NAME.chunk. This task succeeds even if some of its items fail.
func (t *Task[A, R]) Stream(ctx context.Context, c *Client, items iter.Seq[A]) iter.Seq2[R, error] {
	return t.stream(ctx, c, withoutErrors(items), true)
}

// StreamUnordered is like [Task.Stream], but yields results as they complete, so that a slow
// item does not delay other chunks.
func (t *Task[A, R]) StreamUnordered(ctx context.Context, c *Client, items iter.Seq[A]) iter.Seq2[R, error] {
	return t.stream(ctx, c, withoutErrors(items), false)
}

// StreamFrom is like [Task.Stream], for a sequence with errors, such as [FilePart.Lines] or another stream:
//
//	for order, err := range parse.StreamFrom(ctx, c, part.Lines()) { ... }
//
// It yields each error of the sequence unchanged, instead of a result. An [*ItemError] may therefore
// come from an earlier stream.
func (t *Task[A, R]) StreamFrom(ctx context.Context, c *Client, items iter.Seq2[A, error]) iter.Seq2[R, error] {
	return t.stream(ctx, c, items, true)
}

// StreamUnorderedFrom is like [Task.StreamUnordered], for a sequence with errors. It yields each
// of them unchanged, after the results of all earlier items.
func (t *Task[A, R]) StreamUnorderedFrom(ctx context.Context, c *Client, items iter.Seq2[A, error]) iter.Seq2[R, error] {
	return t.stream(ctx, c, items, false)
}

func withoutErrors[A any](items iter.Seq[A]) iter.Seq2[A, error] {
	return func(yield func(A, error) bool) {
		items(func(item A) bool { return yield(item, nil) })
	}
}

// An ItemError reports that the call for one item of a stream failed.
type ItemError struct {
	Index int // position in the sequence, from 0
	Item  any
	Err   error // what [Task.Do] would have returned
}

// Error returns the item's index, the start of its value, and the call's error.
func (e *ItemError) Error() string {
	return fmt.Sprintf("item %d (%s): %v", e.Index, abbreviate(e.Item), e.Err)
}

// abbreviate returns the start of a value, for an error.
func abbreviate(v any) string { return textutil.Shorten(fmt.Sprint(v), 100) }

// Unwrap returns Err.
func (e *ItemError) Unwrap() error { return e.Err }

const (
	// fillTime is how long after one chunk the next is sent even though it is not full. The
	// items of a source that is slower than this are sent immediately.
	fillTime = 2 * time.Millisecond

	// sourceStopTime is how long a stream that ends early waits for its source, which may be blocked indefinitely.
	sourceStopTime = 250 * time.Millisecond

	// maxReadAhead limits the bytes of the chunks that have not been yielded. Each also counts
	// chunkOverhead, for its goroutine and its task.
	maxReadAhead  = 32 << 20
	chunkOverhead = 8 << 10

	// unsubmittedAnnotation tells adaptive scaling how many seconds of work wait behind a chunk. The length of
	// a sequence is unknown, so a stream claims unsubmittedRatio times its age, and a short one gets no new workers.
	unsubmittedAnnotation = "gdask_unsubmitted_seconds"
	unsubmittedRatio      = 5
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

	began    time.Time
	chunks   []*chunk[A, R] // all that have not been yielded, in the order of their items
	running  int            // chunks in that state
	finished chan *chunk[A, R]
	runners  sync.WaitGroup // one goroutine for each chunk that is running or retrying

	// What the finished chunks have shown.
	size       int   // number of items for the next chunk
	resultSize int64 // bytes per item
	secedes    bool  // items give up their thread, so the client cannot know how many chunks are computing
}

func (t *Task[A, R]) stream(ctx context.Context, c *Client, items iter.Seq2[A, error], ordered bool) iter.Seq2[R, error] {
	return func(yield func(R, error) bool) {
		plain := *c
		plain.options = nil
		s := &stream[A, R]{
			task:     t,
			client:   &plain,
			options:  t.With(Options{Impure: true}).function(ctx).withClientOptions(c).options,
			ordered:  ordered,
			began:    time.Now(),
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
func (s *stream[A, R]) run(ctx context.Context, items iter.Seq2[A, error], yield func(R, error) bool) error {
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
			s.finish(ctx, ch)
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

// startChunks keeps two chunks per thread running, as long as memory allows. A chunk is limited
// only by those before it, since the later ones may be waiting for it.
func (s *stream[A, R]) startChunks(ctx context.Context) {
	threads := s.client.client.Info().Threads
	limit := 2 * max(threads, 2)

	// For compatibility, a program that sets BatchSize bounds the items that are read ahead, unless threads would be idle.
	boundsItems := s.options.BatchSize > 0 && !s.secedes

	var held int64
	for i := 0; (s.running < limit || s.secedes) && ctx.Err() == nil; i++ {
		if i >= 2*limit && (held >= maxReadAhead || boundsItems) {
			return
		}
		if i == len(s.chunks) && !s.readChunk() {
			return
		}

		ch := s.chunks[i]
		if ch.state == chunkWaiting {
			s.split(i, s.size)
			s.start(ctx, ch, threads)
		}
		held += s.sizeOf(ch)
		boundsItems = boundsItems && ch.state != chunkRetrying
	}
}

func (s *stream[A, R]) start(ctx context.Context, ch *chunk[A, R], threads int) {
	o := s.options
	seconds := int(unsubmittedRatio * time.Since(s.began).Seconds())
	if seconds > 0 && s.running >= threads && !s.ended && !s.secedes {
		o = o.add(Options{Annotations: map[string]any{unsubmittedAnnotation: seconds}})
	}

	ch.state = chunkRunning
	s.running++
	s.goFinish(ctx, ch, func() { s.runChunk(ctx, ch, o) })
}

// goFinish calls work in a goroutine, and then has the loop call finish.
func (s *stream[A, R]) goFinish(ctx context.Context, ch *chunk[A, R], work func()) {
	s.runners.Go(func() {
		work()

		select {
		case s.finished <- ch:
		case <-ctx.Done():
		}
	})
}

// sizeOf returns the memory that a chunk takes or is expected to take, with its results.
func (s *stream[A, R]) sizeOf(ch *chunk[A, R]) int64 {
	n := int64(len(ch.items))
	results := n * s.resultSize
	if ch.state == chunkDone {
		results = ch.Bytes
	}
	return chunkOverhead + n*ch.itemSize + results
}

// readChunk adds what the source has read to the chunks, and reports whether there was anything.
func (s *stream[A, R]) readChunk() bool {
	var b sourceBuffer[A]
	b, s.ended = s.source.take(s.size, s.filling == nil)

	if n := len(b.items); n > 0 {
		s.chunks = append(s.chunks, &chunk[A, R]{first: s.read, items: b.items, itemSize: b.bytes / int64(n)})
		s.read += n
		s.filling = time.After(fillTime)
	}
	if b.err != nil {
		s.chunks = append(s.chunks, &chunk[A, R]{sourceErr: b.err, state: chunkDone})
		s.read++
	}
	return len(b.items) > 0 || b.err != nil
}

// split leaves n items in chunk i, and moves any others to a new waiting chunk.
func (s *stream[A, R]) split(i, n int) {
	ch := s.chunks[i]
	if n < len(ch.items) {
		s.chunks = slices.Insert(s.chunks, i+1, &chunk[A, R]{first: ch.first + n, items: ch.items[n:], itemSize: ch.itemSize})
		ch.items = ch.items[:n]
	}
}

// finish takes a chunk back from its goroutine. Its retries need no thread for most of their time, so they count only as memory.
func (s *stream[A, R]) finish(ctx context.Context, ch *chunk[A, R]) {
	hasRun := ch.state == chunkRunning
	ch.state = chunkDone
	if !hasRun {
		return
	}

	s.running--
	s.split(slices.Index(s.chunks, ch), len(ch.Values))
	s.learnFrom(ch)

	if len(ch.errs) > 0 {
		ch.state = chunkRetrying
		s.goFinish(ctx, ch, func() { s.retryChunk(ctx, ch) })
	}
}

// learnFrom sizes the next chunks after one that has run.
func (s *stream[A, R]) learnFrom(ch *chunk[A, R]) {
	n := int64(len(ch.Values))
	s.resultSize = ch.Bytes / n
	s.secedes = s.secedes || ch.Seceded

	byTime := n * int64(targetChunkTime) / int64(max(ch.Took, 1))
	byBytes := n * (maxChunkBytes / 2) / max(ch.Bytes, 1)
	bySample := max(4*n, int64(s.size)) // a few items say little about the next

	estimate := int(min(byTime, byBytes, bySample))
	s.size = max(1, min(estimate, cmp.Or(s.options.BatchSize, maxChunkItems)))
}

// takeDone removes and returns a chunk that may be yielded, or nil. An error of the source waits for
// the earlier items even in an unordered stream, since the loop may break at it.
func (s *stream[A, R]) takeDone() *chunk[A, R] {
	for i, ch := range s.chunks {
		if ch.state == chunkDone && (i == 0 || ch.sourceErr == nil) {
			s.chunks = slices.Delete(s.chunks, i, i+1)
			return ch
		}
		if s.ordered {
			break
		}
	}
	return nil
}

func (ch *chunk[A, R]) yieldAll(yield func(R, error) bool) bool {
	if ch.sourceErr != nil {
		return yield(*new(R), ch.sourceErr)
	}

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

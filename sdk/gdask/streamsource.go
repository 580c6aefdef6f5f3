package gdask

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"sync"

	"github.com/gdask/gdask/sdk/task"
)

// source reads an iterator in its own goroutine, at most one chunk ahead, so that an
// iterator that blocks delays neither the items that it has produced nor their results.
type source[A any] struct {
	ready  chan struct{} // signals the first item, a full buffer, or the end
	taken  chan struct{} // signals that a full buffer has been emptied
	exited chan struct{} // closed when the iterator has returned

	mu       sync.Mutex
	buffer   sourceBuffer[A]
	size     int   // number of items that fill the buffer
	full     bool  // the goroutine is waiting for taken
	ended    bool  // no more items follow
	panicked error // why the iterator did not return, if it did not; set with ended
}

// sourceBuffer holds consecutive values of an iterator.
type sourceBuffer[A any] struct {
	items []A
	bytes int64 // of items
	err   error // follows the items, and fills the buffer
}

// readSource starts reading. The goroutine exits at the first item after ctx is done.
func readSource[A any](ctx context.Context, items iter.Seq2[A, error]) *source[A] {
	s := &source[A]{ready: make(chan struct{}, 1), taken: make(chan struct{}, 1), exited: make(chan struct{}), size: 1}
	go func() {
		failure := errors.New("gdask: the source of a stream called runtime.Goexit")
		defer func() {
			if p := recover(); p != nil {
				failure = fmt.Errorf("gdask: the source of a stream panicked: %v\n\n%s", p, debug.Stack())
			}
			s.end(failure)
		}()

		for item, err := range items {
			if !s.add(ctx, item, err) {
				break
			}
		}
		failure = nil
	}()
	return s
}

func (s *source[A]) add(ctx context.Context, item A, err error) bool {
	// Iterators may reuse their buffers. An item that cannot be copied fails when it is submitted.
	if err == nil && task.CheckValue(item) == nil {
		if clone, err := task.Clone(item); err == nil {
			item = clone
		}
	}
	size := task.Sizeof(item)

	s.mu.Lock()
	b := &s.buffer
	b.err = err
	if err == nil {
		b.items = append(b.items, item)
		b.bytes += size
	}

	full := len(b.items) >= s.size || b.bytes >= maxChunkBytes || err != nil
	s.full = full
	if full || len(b.items) == 1 {
		s.signalReady()
	}
	s.mu.Unlock()

	if full {
		select {
		case <-s.taken:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

func (s *source[A]) end(panicked error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.ended = true
	s.panicked = panicked
	s.signalReady()
	close(s.exited)
}

func (s *source[A]) signalReady() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

// take returns the buffer, and sets the size of the next buffer. Unless partial is
// set, it takes nothing from a buffer that is still filling.
func (s *source[A]) take(nextSize int, partial bool) (b sourceBuffer[A], ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.full && !s.ended && !partial {
		return b, false
	}
	if s.full {
		s.taken <- struct{}{}
	}

	b = s.buffer
	s.buffer = sourceBuffer[A]{items: make([]A, 0, len(b.items))}
	s.size = nextSize
	s.full = false
	return b, s.ended
}

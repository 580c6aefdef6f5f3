package loop

import (
	"sync"

	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/core/scheduler/state"
)

// item is a unit of work for the loop: either a state machine event or a function.
type item struct {
	ev state.Event
	fn func()

	// from is the worker that sent the event. Messages from a removed worker are dropped,
	// since its address may have been reused.
	from *session.Worker

	// endsPush marks the last of the items that were pushed together. They must share a turn, so
	// that the journal holds either all of their effects or none.
	endsPush bool
}

// inbox passes batches of items to the loop. Adding a batch costs one lock acquisition,
// plus one wakeup if the loop is waiting.
type inbox struct {
	mu      sync.Mutex
	items   []item
	waiting bool
	closed  bool
	wake    chan struct{}
}

func newInbox() *inbox { return &inbox{wake: make(chan struct{}, 1)} }

// push appends items in order. It returns false if the inbox is closed.
func (b *inbox) push(items ...item) bool {
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return false
	}

	b.items = append(b.items, items...)
	if len(items) > 0 {
		b.items[len(b.items)-1].endsPush = true
	}

	wake := b.waiting
	b.waiting = false
	b.mu.Unlock()

	if wake {
		b.wake <- struct{}{} // never blocks: only the caller that cleared waiting sends
	}
	return true
}

// take waits for items and returns all of them, reusing spare as the buffer for the next
// batch. Once the inbox is closed and drained, it returns false.
func (b *inbox) take(spare []item) ([]item, bool) {
	for {
		b.mu.Lock()
		if len(b.items) > 0 {
			items := b.items
			b.items = spare[:0]
			b.mu.Unlock()
			return items, true
		}

		if b.closed {
			b.mu.Unlock()
			return nil, false
		}

		b.waiting = true
		b.mu.Unlock()
		<-b.wake
	}
}

// close rejects further items. The loop exits after processing the remaining ones.
func (b *inbox) close() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.closed = true
	if b.waiting {
		b.waiting = false
		b.wake <- struct{}{}
	}
}

package engine

import "sync"

// An inbox queues events for state that only one goroutine may access at a time. A
// goroutine that posts an event while the state is idle handles that event and any that
// arrive in the meantime. Other goroutines enqueue their events and return. As a result,
// no event has to wait for a goroutine to wake up.
//
// To prevent unsynchronized access, the state must be used only through callbacks.
type inbox[S any] struct {
	state   S               // owned by the goroutine that set inUse
	handler inboxHandler[S] // never changes

	mu    sync.Mutex // guards the fields below; not held while events are handled
	queue []any      // events for the next batch
	spare []any      // previous batch's slice, kept for reuse
	inUse bool       // a call to Post is handling events, and will handle those in queue too
}

// An inboxHandler holds the callbacks that process events. They are never called concurrently.
type inboxHandler[S any] struct {
	BeforeBatch func(s *S)
	Handle      func(s *S, event any)
	AfterBatch  func(s *S)
}

// newInbox returns an inbox that takes ownership of state.
func newInbox[S any](state S, h inboxHandler[S]) *inbox[S] {
	return &inbox[S]{state: state, handler: h}
}

// maxSpareEvents is the largest queue capacity kept for reuse, so that a burst of events
// does not pin memory forever.
const maxSpareEvents = 1 << 16

// Post submits an event, which is handled by the calling goroutine or by the one
// currently using the state. An event of type func(*S) is called instead of being passed
// to the handler.
func (b *inbox[S]) Post(event any) {
	b.mu.Lock()
	b.queue = append(b.queue, event)
	if b.inUse {
		b.mu.Unlock()
		return
	}

	b.inUse = true
	for len(b.queue) > 0 {
		batch := b.queue
		b.queue = b.spare[:0]
		b.mu.Unlock()

		b.handleBatch(batch)
		clear(batch)
		if cap(batch) > maxSpareEvents {
			batch = nil
		}

		b.mu.Lock()
		b.spare = batch
	}

	// The lock has been held since the queue was found empty. Otherwise another goroutine could add an event, see inUse
	// and return, and nothing would handle that event.
	b.inUse = false
	b.mu.Unlock()
}

// handleBatch handles events in order, between BeforeBatch and AfterBatch.
func (b *inbox[S]) handleBatch(batch []any) {
	b.handler.BeforeBatch(&b.state)

	for _, e := range batch {
		if f, ok := e.(func(*S)); ok {
			f(&b.state)
			continue
		}
		b.handler.Handle(&b.state, e)
	}
	b.handler.AfterBatch(&b.state)
}

// Do calls f with the state and waits for it to return. The rest of its batch may still be in progress afterward.
// Calling Do from a callback deadlocks.
func (b *inbox[S]) Do(f func(s *S)) {
	done := make(chan struct{})
	b.Post(func(s *S) {
		defer close(done)
		f(s)
	})
	<-done
}

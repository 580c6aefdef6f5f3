package engine

import (
	"sync"
	"testing"
	"time"
)

// eventCounter counts events. It is deliberately unsynchronized, so that the race detector
// catches an inbox that admits two goroutines.
type eventCounter struct{ events int }

func countingHandler(afterBatch func()) inboxHandler[eventCounter] {
	return inboxHandler[eventCounter]{
		BeforeBatch: func(*eventCounter) {},
		Handle:      func(c *eventCounter, _ any) { c.events++ },
		AfterBatch:  func(*eventCounter) { afterBatch() },
	}
}

func TestInbox_SerializesEvents(t *testing.T) {
	b := newInbox(eventCounter{}, countingHandler(func() {}))
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 1000 {
				b.Post("event")
			}
		})
	}

	wg.Wait()
	b.Do(func(c *eventCounter) {
		if c.events != 8000 {
			t.Errorf("%d of 8000 events were handled", c.events)
		}
	})
}

// An event may be posted just as the active goroutine finds the queue empty, and one of
// the two must handle it. The test blocks both on the lock, the active goroutine first.
// After a millisecond, sync.Mutex hands off directly to the next waiter, so the second
// goroutine runs between the queue check and whatever the first one does after unlocking.
func TestInbox_PostAtEndOfDrain(t *testing.T) {
	const longWait = 2 * time.Millisecond
	for round := range 20 {
		ending := make(chan struct{})
		locked := make(chan struct{})
		b := newInbox(eventCounter{}, countingHandler(sync.OnceFunc(func() {
			close(ending)
			<-locked
		})))

		var posting sync.WaitGroup
		posting.Go(func() { b.Post("first") })
		<-ending

		b.mu.Lock()
		close(locked)
		<-time.After(longWait)
		posting.Go(func() { b.Post("second") })
		<-time.After(longWait)
		b.mu.Unlock()

		b.mu.Lock() // barge ahead of the first goroutine to force starvation mode
		<-time.After(longWait)
		b.mu.Unlock()

		posting.Wait()
		if n := b.state.events; n != 2 {
			t.Fatalf("round %d: %d of 2 events were handled when both were posted", round, n)
		}
	}
}

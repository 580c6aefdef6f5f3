package simulate

import (
	"time"

	"github.com/gdask/gdask/sdk/helper/heap"
)

// eventQueue holds future events in time order. Events with the same time run in the
// order they were added.
type eventQueue struct {
	events heap.Heap[queuedEvent]
	pushed uint64

	// pending is the number of non-background events. The world cannot settle until it is zero.
	pending int
}

type queuedEvent struct {
	at         time.Duration
	sequence   uint64
	background bool
	run        func()
}

func (a queuedEvent) less(b queuedEvent) bool {
	return a.at < b.at || (a.at == b.at && a.sequence < b.sequence)
}

func newEventQueue() eventQueue { return eventQueue{events: heap.New(queuedEvent.less)} }

func (g *eventQueue) push(at time.Duration, background bool, run func()) {
	g.pushed++
	if !background {
		g.pending++
	}
	g.events.Push(queuedEvent{at, g.pushed, background, run})
}

// pop removes and returns the next event, or false if the queue is empty.
func (g *eventQueue) pop() (queuedEvent, bool) {
	if g.events.Len() == 0 {
		return queuedEvent{}, false
	}

	next := g.events.Pop()
	if !next.background {
		g.pending--
	}
	return next, true
}

// after schedules do to run after d. The world cannot settle until it has run.
func (w *World) after(d time.Duration, do func()) { w.queue.push(w.now+d, false, do) }

// afterInBackground is like after but does not keep the world from settling. It is used
// for events such as heartbeats.
func (w *World) afterInBackground(d time.Duration, do func()) { w.queue.push(w.now+d, true, do) }

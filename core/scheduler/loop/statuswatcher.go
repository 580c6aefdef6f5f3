package loop

import (
	"sync"

	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/session"
	"github.com/gdask/gdask/sdk/wire"
)

// statusWatcher is a cluster manager's subscription to workers joining and leaving.
type statusWatcher struct {
	mu      sync.Mutex
	changes []any // not yet sent
	wake    chan struct{}
	closed  bool
}

// maxWatchBacklog is the number of unsent changes at which a watcher is disconnected.
const maxWatchBacklog = 100_000

// ServeStatusWatcher sends the scheduler's identity, followed by batches of changes until
// the watcher disconnects.
func (l *Loop) ServeStatusWatcher(c *wire.Conn, identity func() message.OrderedMap) {
	w := &statusWatcher{wake: make(chan struct{}, 1)}
	var first message.OrderedMap
	err := l.Do(l.ctx, func() {
		first = identity()
		l.statusWatchers[w] = struct{}{}
	})
	if err != nil {
		return
	}
	defer l.Post(func() { delete(l.statusWatchers, w) })

	if c.SendValue(message.NewResponse(withoutMetrics(first))) != nil {
		return
	}

	l.background.Go(func() { // detect when the watcher disconnects
		for {
			if _, err := c.Recv(); err != nil {
				w.close()
				return
			}
		}
	})

	for range w.wake {
		changes, open := w.drain()
		if len(changes) > 0 {
			err = c.SendValue(message.NewResponse(changes))
		}
		if err != nil || !open {
			return
		}
	}
}

// withoutMetrics removes the constantly changing worker fields from identity.
func withoutMetrics(identity message.OrderedMap) message.OrderedMap {
	workers, _ := identity.Get("workers").(message.OrderedMap)
	plain := make(message.OrderedMap, len(workers))
	for i, w := range workers {
		o, _ := w.Value.(message.OrderedMap)
		plain[i] = message.Entry{w.Name, o.Without("metrics", "last_seen")}
	}
	return append(identity.Without("workers"), message.Entry{"workers", plain})
}

func (w *statusWatcher) workerAdded(p *session.Worker) {
	workers := message.OrderedMap{{p.Address, p.Identity().Without("metrics", "last_seen")}}
	w.add([]any{"add", message.OrderedMap{{"workers", workers}}})
}

func (w *statusWatcher) workerRemoved(address string) { w.add([]any{"remove", address}) }

func (w *statusWatcher) add(change any) {
	w.mu.Lock()
	w.changes = append(w.changes, change)
	if len(w.changes) > maxWatchBacklog {
		w.closed = true
		w.changes = nil
	}
	w.mu.Unlock()

	w.signal()
}

// close disconnects the watcher once its pending changes have been sent.
func (w *statusWatcher) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.signal()
}

func (w *statusWatcher) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// drain returns the unsent changes and reports whether more may follow.
func (w *statusWatcher) drain() (changes []any, open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changes = w.changes
	w.changes = nil
	return changes, !w.closed
}

package client

import (
	"iter"

	"github.com/gdask/gdask/sdk/helper/keytable"
	"github.com/gdask/gdask/sdk/wire"
)

// Status is the state of a future's task.
type Status uint8

// Task states. Lost means that the result was lost along with its worker and is being
// recomputed.
const (
	Pending Status = iota
	Finished
	Erred
	Cancelled
	Lost
)

// String returns Dask's name for the status.
func (s Status) String() string {
	return [...]string{"pending", "finished", "error", "cancelled", "lost"}[s]
}

func (s Status) done() bool { return s == Finished || s == Erred || s == Cancelled }

// keyStates tracks the keys for which the client has futures.
type keyStates struct {
	table         *keytable.Table[keyState]
	released      []wire.Key    // released keys not yet reported to the scheduler
	wakeReleases  chan struct{} // capacity 1; signals that released is not empty
	scattered     int           // values scattered so far, for round-robin placement
	held          heldBytes
	reportedReuse bool // Settings.ResultReused has been called
}

func newKeyStates() keyStates {
	return keyStates{
		table:        keytable.New(func(s *keyState) wire.Key { return s.key }),
		wakeReleases: make(chan struct{}, 1),
		held:         heldBytes{grew: make(chan struct{}, 1)},
	}
}

// all iterates over the states that have futures, except for cancelled ones.
func (ks *keyStates) all() iter.Seq[*keyState] {
	return func(yield func(*keyState) bool) {
		for latest := range ks.table.All() {
			for s := latest; s != nil; s = s.earlier {
				if s.isWanted() && !yield(s) {
					return
				}
			}
		}
	}
}

// keyState is the client's view of one life of a key, shared by its futures. Its
// fields are guarded by Client.mu.
type keyState struct {
	key        wire.Key
	futures    int32 // number of unreleased futures
	status     Status
	inTable    bool        // it is the key's latest state
	received   bool        // the program has read its result or error
	neverSent  bool        // the task failed before it was sent
	hasSpec    bool        // see Future.MarkRuntimeTask
	version    uint32      // incremented on each status change
	resumed    bool        // it was unfinished at a reconnect, and has not finished since
	generation int64       // of the message that told the scheduler of it
	earlier    *keyState   // previous state of the key, which may be the same life; nil once that has no use
	calls      *namedCalls // of the submission that created it; nil if that named no key
	nbytes     int64
	workers    []string
	resultType string
	err        error
	value      *wire.Opaque  // result, if the scheduler sent it inline
	doneSignal chan struct{} // created by the first Future.Wait; closed when the key is done
	waiters    *waiterEntry
}

func (s *keyState) isWanted() bool { return s.futures > 0 && s.status != Cancelled }

// dropUnwanted unlinks the earlier states that no report can concern any more.
func (s *keyState) dropUnwanted() {
	for s.earlier != nil {
		if s.earlier.isWanted() {
			s = s.earlier
		} else {
			s.earlier = s.earlier.earlier
		}
	}
}

// waiterEntry links a waiter into one key's list of waiters.
type waiterEntry struct {
	waiter *waiter
	index  int // index of the key among the waiter's futures
	next   *waiterEntry
}

// A waiter waits for one or more futures. It either runs a callback, reports each future
// to a Completed, or wakes a call to Wait. Its fields are guarded by Client.mu.
type waiter struct {
	call      func()
	completed *doneQueue

	pending  int // number of futures that are not done
	failFast bool
	failed   bool          // whether any future finished without a result
	wake     chan struct{} // capacity 1
}

// complete sets a key's final status and notifies its waiters. The caller must hold c.mu.
func (c *Client) complete(s *keyState, to Status, err error) {
	s.status = to
	s.err = err
	s.version++

	if s.doneSignal != nil {
		close(s.doneSignal)
		s.doneSignal = nil
	}

	waiters := s.waiters
	s.waiters = nil
	for e := waiters; e != nil; e = e.next {
		c.notify(e, to)
	}
}

func (c *Client) notify(e *waiterEntry, to Status) {
	w := e.waiter
	w.pending--

	switch {
	case w.call != nil:
		c.callbacks.add(w.call)
	case w.completed != nil:
		w.completed.add(w, e.index)
	default:
		w.failed = w.failed || to != Finished
		if w.pending == 0 || (w.failed && w.failFast) {
			signal(w.wake)
		}
	}
}

// signal wakes the receiver on c without blocking. The channel must have capacity 1.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// reset reverts a final status because the task is being rerun. The caller must hold Client.mu.
func (s *keyState) reset(to Status) {
	s.status = to
	s.err = nil
	s.workers = nil
	s.value = nil
	s.received = false
	s.version++
}

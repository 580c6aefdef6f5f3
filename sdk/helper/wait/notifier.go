package wait

import "sync"

// Notifier broadcasts a change to any number of goroutines. The zero value is ready to use.
type Notifier struct {
	mu   sync.Mutex
	next chan struct{} // closed by Notify; nil until the next call to Next
}

// Next returns a channel that is closed by the next call to Notify. To avoid missing a
// change, call Next before reading the state, or while holding the lock that guards it.
func (n *Notifier) Next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.next == nil {
		n.next = make(chan struct{})
	}
	return n.next
}

// Notify wakes all waiting goroutines.
func (n *Notifier) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.next != nil {
		close(n.next)
		n.next = nil
	}
}

package exec

import (
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/wire"
)

// An Interrupter is a [RemoteCall] that can stop a Python function, which has no context that it could observe.
type Interrupter interface {
	// Interrupt raises an exception in the function, without waiting.
	Interrupt()

	// Stack returns where the function is now.
	Stack() Stack
}

// A Stack is the call stack of a Python function. Either field may be empty.
type Stack struct {
	Text    string
	Pickled wire.Opaque // a traceback object
}

// interrupter returns nil for a run that has only its context.
func (r *Run) interrupter() Interrupter {
	if i, ok := r.remote.(Interrupter); ok && r.msg.Runtime == RuntimePython {
		return i
	}
	return nil
}

// heldInterrupts are the interrupts that wait until the worker's Python process can be given up.
type heldInterrupts struct {
	isHolding atomic.Bool // changed under mu

	mu   sync.Mutex
	runs map[*Run]Interrupter // until they are delivered, or the function returns
}

// HoldInterrupts controls whether interrupts wait. Turning it off delivers those that have waited.
func (e *Executor) HoldInterrupts(on bool) {
	h := &e.held
	if h.isHolding.Load() == on {
		return
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.isHolding.Store(on)
	for _, i := range h.runs {
		i.Interrupt()
	}
	h.runs = nil
}

// Interrupt stops a cancelled run, if its runtime needs more than the cancellation.
func (r *Run) Interrupt() {
	i := r.interrupter()
	if i == nil {
		return
	}

	h := &r.executor.held
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isHolding.Load() {
		i.Interrupt()
		return
	}

	if h.runs == nil {
		h.runs = map[*Run]Interrupter{}
	}
	h.runs[r] = i
	r.isHeld.Store(true)
}

// dropInterrupt forgets the interrupt of a run whose function has returned.
func (r *Run) dropInterrupt() {
	if r.isHeld.Load() {
		h := &r.executor.held
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.runs, r)
	}
}

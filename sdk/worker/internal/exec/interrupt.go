package exec

import (
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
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

// Interrupt stops a cancelled run, if its runtime needs more than the cancellation.
func (r *Run) Interrupt() {
	if i := r.interrupter(); i != nil {
		r.executor.settings.Post(state.Interrupted{Key: r.key})
		i.Interrupt()
	}
}

package actor

import (
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// StoppingText appears in the errors returned for calls to a worker that is shutting down.
const StoppingText = "worker: stopping"

// LostText is the prefix of errors about lost actors. It matches Dask's message.
const LostText = "Worker holding Actor was lost"

// A LostError reports that an actor was lost along with its worker.
type LostError struct {
	Key     wire.Key
	Address string // worker address, if known
	Err     error  // error observed by the caller; may be nil
}

// Error implements error.
func (e *LostError) Error() string {
	text := LostText + ": " + e.Key.Short()
	if e.Address != "" {
		text += " on " + e.Address
	}
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}

	text = strings.TrimSuffix(text, "; create the actor again") // the scheduler gives the same advice
	return text + "; recreate the actor"
}

// Unwrap returns e.Err, which may be nil.
func (e *LostError) Unwrap() error { return e.Err }

// A CallError reports that an actor's method returned an error or panicked.
type CallError struct {
	Key       wire.Key
	Method    string
	Message   string
	Stack     string      // stack trace, if the method panicked
	Exception wire.Opaque // encoded error; a pickle if it came from a Python worker

	known []error
}

// Unwrap returns the errors that the method's error matched, limited to those registered
// in both processes.
func (e *CallError) Unwrap() []error { return e.known }

// Error implements error.
func (e *CallError) Error() string {
	return fmt.Sprintf("actor %s, %s: %s", e.Key, e.Method, e.Message)
}

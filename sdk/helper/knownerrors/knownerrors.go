// Package knownerrors makes errors.Is and errors.As work across process boundaries. An
// error is sent as a string, along with the names of the registered errors in its chain
// and their encoded fields, if any.
package knownerrors

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// ErrNotHandled indicates that the scheduler stopped before handling a request, so the
// request can be retried with the next scheduler.
var ErrNotHandled = errors.New("scheduler stopped before handling the request")

// ErrSchedulerLost is wrapped by the error of a worker that exited because its scheduler
// did not return within the death timeout, and by the error of a task that could not reach it.
var ErrSchedulerLost = errors.New("lost connection to scheduler")

// ErrPermanent is wrapped by the error of a task that must not be retried.
var ErrPermanent = errors.New("permanent error")

const permanentName = "gdask.ErrPermanent"

// expectedName is the entry that Encode adds for an error that a program has registered. The other entries cannot tell
// that, since Python and other languages name the classes of all their errors. No class has a space in its name.
const expectedName = "gdask expected"

// IsPermanent reports whether a result of [Encode] contains ErrPermanent. It calls no user code.
func IsPermanent(found []byte) bool { return contains(found, permanentName) }

// IsExpected reports whether a result of [Encode] contains an error that a Go program has registered, as it does
// in order to handle it. It calls no user code.
func IsExpected(found []byte) bool { return contains(found, expectedName) }

func contains(found []byte, want string) (ok bool) {
	each(found, func(name string, _ []byte) { ok = ok || name == want })
	return ok
}

// These errors classify failed requests for callers in other processes.
var (
	// ErrUnknownOperation indicates that the scheduler has no handler for a request.
	ErrUnknownOperation = errors.New("unknown operation")

	// ErrBatchNotFound indicates that a batch does not exist or was deleted.
	ErrBatchNotFound = errors.New("batch not found")

	// ErrWorkerStopping indicates that a worker is shutting down.
	ErrWorkerStopping = errors.New("worker is stopping")

	// ErrWorkerDisconnected indicates that a worker refused values because it is reconnecting to its scheduler.
	ErrWorkerDisconnected = errors.New("worker is disconnected from its scheduler")

	// ErrProcessExited indicates that a supervisor's last process has exited.
	ErrProcessExited = errors.New("process has exited and will not be restarted")
)

// TaskTimeout is wrapped by an error whose message reports that a task exceeded its timeout. The key tells a task's
// own timeout from that of a task that it waited for.
type TaskTimeout struct {
	Key string // encoded as in wire.Key
}

// Error implements error.
func (TaskTimeout) Error() string { return "task exceeded its timeout" }

var taskTimeoutKind = kind{
	name: "gdask.TaskTimeout",
	encode: func(err error) ([]byte, bool) {
		timeout, ok := errors.AsType[TaskTimeout](err)
		return []byte(timeout.Key), ok && len(timeout.Key) <= maxData
	},
	decode: func(data []byte) (error, error) { return TaskTimeout{Key: string(data)}, nil },
}

// Mark returns an error that has the message of err and wraps both err and known.
func Mark(err, known error) error { return &markedError{err: err, known: known} }

type markedError struct{ err, known error }

func (e *markedError) Error() string { return e.err.Error() }

func (e *markedError) Unwrap() []error { return []error{e.err, e.known} }

// maxData limits the encoded size of an error's fields. Above it, only the message is sent.
const maxData = 64 << 10

// kind describes a registered error value or error type.
type kind struct {
	name   string
	encode func(err error) (data []byte, found bool) // searches the chain of err
	decode func(data []byte) (error, error)

	expected bool // a program has registered it, and not gdask itself
}

var (
	mu sync.RWMutex // guards kinds

	// kinds is append-only. It is seeded with errors from the standard library and gdask.
	kinds = []kind{
		value("context.Canceled", context.Canceled),
		value("context.DeadlineExceeded", context.DeadlineExceeded),
		value("fs.ErrExist", fs.ErrExist),
		value("fs.ErrNotExist", fs.ErrNotExist),
		value("fs.ErrPermission", fs.ErrPermission),
		value("io.EOF", io.EOF),
		value("io.ErrUnexpectedEOF", io.ErrUnexpectedEOF),

		// This one lets a worker detect why a function failed in a program host.
		value("gdask.ErrUnreadable", sharedmemory.ErrUnreadable),
		value("gdask.ErrNotHandled", ErrNotHandled),
		value("gdask.ErrSchedulerLost", ErrSchedulerLost),
		value("gdask.ErrUnknownOperation", ErrUnknownOperation),
		value("gdask.ErrBatchNotFound", ErrBatchNotFound),
		value("gdask.ErrWorkerStopping", ErrWorkerStopping),
		value("gdask.ErrWorkerDisconnected", ErrWorkerDisconnected),
		value("gdask.ErrProcessExited", ErrProcessExited),
		value(permanentName, ErrPermanent),
		taskTimeoutKind,
	}
)

// value returns the kind for a sentinel error.
func value(name string, err error) kind {
	return kind{
		name:   name,
		encode: func(e error) ([]byte, bool) { return nil, errors.Is(e, err) },
		decode: func([]byte) (error, error) { return err, nil },
	}
}

// Register registers a sentinel error for use with errors.Is. The name must be unique and
// the same in every process.
func Register(name string, err error) error {
	if err == nil {
		return fmt.Errorf("cannot register nil error as %q", name)
	}
	return add(value(name, err))
}

// RegisterType registers an error type for use with errors.As.
func RegisterType[E error](name string, encode func(E) ([]byte, error), decode func([]byte) (E, error)) error {
	return add(kind{
		name: name,
		encode: func(err error) ([]byte, bool) {
			e, ok := errors.AsType[E](err)
			if !ok {
				return nil, false
			}
			data, err := encode(e)
			return data, err == nil && len(data) <= maxData
		},
		decode: func(data []byte) (error, error) { return decode(data) },
	})
}

func add(k kind) error {
	if k.name == "" {
		return errors.New("error name must not be empty")
	}

	mu.Lock()
	defer mu.Unlock()

	if slices.ContainsFunc(kinds, func(other kind) bool { return other.name == k.name }) {
		return fmt.Errorf("error %q is already registered; use a unique name", k.name)
	}

	k.expected = !strings.HasPrefix(k.name, "gdask.")
	kinds = append(kinds, k)
	return nil
}

// find returns the kind with the given name.
func find(name string) (kind, bool) {
	mu.RLock()
	defer mu.RUnlock()

	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
	if i < 0 {
		return kind{}, false
	}
	return kinds[i], true
}

// Encode returns a msgpack map from the names of the registered errors in err's chain to
// their data, or nil if there are none. It calls methods of err, which may panic.
func Encode(err error) []byte {
	mu.RLock()
	all := kinds
	mu.RUnlock()

	var found []byte
	var expected bool
	n := uint32(0)
	for _, k := range all {
		if data, ok := k.encode(err); ok {
			found = msgp.AppendBytes(msgp.AppendString(found, k.name), data)
			expected = expected || k.expected
			n++
		}
	}

	if expected {
		found = msgp.AppendBytes(msgp.AppendString(found, expectedName), nil)
		n++
	}

	if n == 0 {
		return nil
	}
	return append(msgp.AppendMapHeader(nil, n), found...)
}

// Join merges two results of [Encode].
func Join(a, b []byte) []byte {
	var all []byte
	n := uint32(0)
	seen := map[string]bool{}
	for _, found := range [][]byte{a, b} {
		each(found, func(name string, data []byte) {
			if !seen[name] {
				seen[name] = true
				all = msgp.AppendBytes(msgp.AppendString(all, name), data)
				n++
			}
		})
	}

	if n == 0 {
		return nil
	}
	return append(msgp.AppendMapHeader(nil, n), all...)
}

// each calls f for each entry in found, stopping at the first malformed one.
func each(found []byte, f func(name string, data []byte)) {
	if len(found) == 0 {
		return
	}

	n, b, err := msgp.ReadMapHeaderBytes(found)
	if err != nil {
		return
	}

	for range n {
		var name string
		if name, b, err = msgp.ReadStringBytes(b); err != nil {
			return
		}

		var data []byte
		if data, b, err = msgp.ReadBytesZC(b); err != nil {
			return
		}
		f(name, data)
	}
}

// Decode returns the errors in a result of [Encode]. It skips errors that are not
// registered in this process or cannot be decoded.
func Decode(found []byte) []error {
	var errs []error
	each(found, func(name string, data []byte) {
		if k, ok := find(name); ok {
			if e, decodeErr := decode(k, data); decodeErr == nil {
				errs = append(errs, e)
			}
		}
	})
	return errs
}

// decode calls a user-supplied decoder, recovering from panics.
func decode(k kind, data []byte) (err, decodeErr error) {
	defer func() {
		if p := recover(); p != nil {
			decodeErr = fmt.Errorf("panic: %v", p)
		}
	}()
	return k.decode(data)
}

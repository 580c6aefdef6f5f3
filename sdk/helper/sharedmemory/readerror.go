package sharedmemory

import (
	"errors"
	"runtime/debug"
)

// ErrUnreadable is wrapped by every error that [ReadError] returns.
var ErrUnreadable = errors.New("failed to read value from disk")

// CatchReadError calls f, which may read memory backed by a file on disk. If the read
// faults, CatchReadError returns the result of [ReadError] instead of crashing the
// process.
func CatchReadError(f func() error) (err error) {
	previous := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(previous)

	defer func() {
		r := recover()
		if r == nil {
			return
		}

		if fault, ok := r.(interface{ Addr() uintptr }); ok {
			if err = ReadError(fault.Addr()); err != nil {
				return
			}
		}
		panic(r) //nolint:forbidigo // unrelated panic
	}()
	return f()
}

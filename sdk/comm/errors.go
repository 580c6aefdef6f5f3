package comm

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// AddressError describes an invalid address and how to fix it.
type AddressError struct {
	Address string // address as given
	Problem string // such as "missing port number"
	Fix     string // such as "use host:port, for example 127.0.0.1:8786"
	Err     error  // underlying error, if any
}

// Error implements error.
func (e *AddressError) Error() string {
	return fmt.Sprintf("address %q: %s", e.Address, e.Reason())
}

// Reason returns the error message without the address, for callers that already mention it.
func (e *AddressError) Reason() string {
	s := e.Problem
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	if e.Fix != "" {
		s += "; " + e.Fix
	}
	return s
}

// Unwrap returns the underlying error.
func (e *AddressError) Unwrap() error { return e.Err }

// FatalError wraps a connection error that retrying cannot fix, such as a rejected
// certificate. Dial returns it immediately.
type FatalError struct {
	Err error
}

// Error implements error.
func (e *FatalError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *FatalError) Unwrap() error { return e.Err }

// DialError is returned when Dial fails to connect in time.
type DialError struct {
	Address  string        // address including the scheme
	Attempts int           // number of attempts
	Elapsed  time.Duration // total time for all attempts
	Err      error         // last attempt's error, combined with the context's
}

// Error implements error.
func (e *DialError) Error() string {
	advice := "check that a process is listening at that address and that no firewall is blocking it"
	if isOutOfFiles(e.Err) {
		advice = "close some files or raise the open file limit (ulimit -n)"
	}

	problem := "failed to connect to"
	if e.Timeout() {
		problem = "Timed out trying to connect to" // same wording as Dask
	}

	return fmt.Sprintf("%s %s after %v (attempts: %d): %v; %s",
		problem, e.Address, e.Elapsed.Round(time.Millisecond), e.Attempts, e.Err, advice)
}

// Unwrap returns the underlying error.
func (e *DialError) Unwrap() error { return e.Err }

// Timeout reports whether Dial timed out. It returns false if Dial was cancelled.
func (e *DialError) Timeout() bool { return errors.Is(e.Err, context.DeadlineExceeded) }

// Temporary returns true, since the peer may become available later. It exists to
// implement net.Error.
func (e *DialError) Temporary() bool { return true }

// unknownScheme returns an error that lists the known schemes and suggests the closest match.
func unknownScheme(address, scheme string, known []string) *AddressError {
	fix := "known schemes: " + strings.Join(known, ", ")
	if near := textutil.Closest(scheme, known); near != "" {
		fix = fmt.Sprintf("did you mean %q? %s", near, fix)
	}
	return &AddressError{Address: address, Problem: fmt.Sprintf("unknown scheme %q", scheme), Fix: fix}
}

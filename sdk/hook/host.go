package hook

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/wire"
)

// A Host is the worker, nanny or scheduler in which user code runs.
type Host interface {
	// Address returns the host's contact address.
	Address() string

	// Logger returns the host's logger. Clients can read its output with get_logs.
	Logger() hclog.Logger
}

// Worker gives user code access to the worker it runs on.
type Worker interface {
	Host
	Name() string

	// Scheduler returns the scheduler's contact address.
	Scheduler() string

	// LocalDirectory returns the worker's private directory, which is removed when the
	// worker exits.
	LocalDirectory() string
	NThreads() int

	// Status returns the worker's status using Dask's names, such as "running" or "paused".
	Status() string

	// Keys returns the keys of the results that the worker holds.
	Keys() []wire.Key

	// LogEvent sends an event to the scheduler, which stores it and forwards it to the
	// topic's subscribers. The message may consist of strings, numbers, slices and maps.
	LogEvent(topic string, msg any) error
}

// Nanny gives user code access to the nanny it runs in. A nanny supervises one worker process.
type Nanny interface {
	Host
	Name() string
	Scheduler() string

	// Worker returns the current worker's contact address, or "" if none has started yet.
	Worker() string

	// Pid returns the worker's process ID, or 0 if none has started yet.
	Pid() int

	// Setenv sets an environment variable for worker processes started afterward.
	Setenv(name, value string)

	// Unsetenv undoes Setenv.
	Unsetenv(name string)
}

// Scheduler gives user code access to the scheduler it runs in.
type Scheduler interface {
	Host
	ID() string

	// Workers returns the sorted contact addresses of all workers.
	Workers(ctx context.Context) ([]string, error)

	// Identity returns a JSON description of the scheduler and its workers, like Dask's
	// identity operation.
	Identity(ctx context.Context) ([]byte, error)

	// LogEvent stores an event and sends it to the topic's subscribers.
	LogEvent(topic string, msg any) error
}

// contextKey is the context key for the [Host].
type contextKey struct{}

// WithHost returns a copy of ctx that carries h, for calling user code.
func WithHost(ctx context.Context, h Host) context.Context {
	return context.WithValue(ctx, contextKey{}, h)
}

// HostFrom returns the worker, nanny or scheduler carried by ctx, or nil if there is none
// or it is not an H.
func HostFrom[H Host](ctx context.Context) H {
	h, _ := ctx.Value(contextKey{}).(H)
	return h
}

// HostKey returns the context key for the [Host], for use by custom context.Context
// implementations.
func HostKey() any { return contextKey{} }

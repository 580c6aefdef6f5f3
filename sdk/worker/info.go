package worker

import (
	"context"
	"os"

	"github.com/hashicorp/go-hclog"
)

// Info identifies the worker that an executor belongs to.
type Info struct {
	// Name is the worker's name. It is empty if the worker was started without one, in
	// which case the cluster knows it by its address.
	Name string

	// Pool is the name of the worker's pool. It is empty unless the cluster has named pools.
	Pool string

	// Index is the worker's position among the workers of the same pool and class on its
	// host, from 0. No two running workers have the same index, a restarted worker keeps
	// it, and a new worker takes the lowest free one. Use it to divide a host's devices.
	Index int

	// Threads is the number of tasks that the worker runs concurrently.
	Threads int

	// Logger writes to the worker's log. It is never nil.
	Logger hclog.Logger

	// Environment holds the user's environment variables that tasks get but a plugin's own
	// process does not. It must not be modified. Read it with [Info.LookupEnv].
	Environment map[string]string
}

// LookupEnv returns the value that an environment variable has in the worker's tasks, and
// reports whether it is set. Unlike os.LookupEnv, it sees all of the user's variables, such
// as CUDA_VISIBLE_DEVICES. To change a variable for tasks, call os.Setenv in [Setup].
func (i Info) LookupEnv(name string) (value string, ok bool) {
	if value, ok := os.LookupEnv(name); ok {
		return value, true
	}
	value, ok = i.Environment[name]
	return value, ok
}

// Getenv is like [Info.LookupEnv], but returns "" for a variable that is not set.
func (i Info) Getenv(name string) string {
	value, _ := i.LookupEnv(name)
	return value
}

type infoKey struct{}

// InfoFrom returns the worker that ctx belongs to. It is meant for [Setup], whose executor
// can keep the result for its other methods. For any other context, it returns an Info
// that has only a Logger, which discards its input.
func InfoFrom(ctx context.Context) Info {
	if info, ok := ctx.Value(infoKey{}).(Info); ok {
		return info
	}
	return Info{Logger: hclog.NewNullLogger()}
}

// WithInfo returns a context for which [InfoFrom] returns info. Tests can use it to call
// Setup as a particular worker would.
func WithInfo(ctx context.Context, info Info) context.Context {
	if info.Logger == nil {
		info.Logger = hclog.NewNullLogger()
	}
	return context.WithValue(ctx, infoKey{}, info)
}

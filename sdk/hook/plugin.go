package hook

import (
	"context"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// A WorkerPlugin runs on every current and future worker. A client registers the function
// that creates it.
//
// On each worker, the lifecycle is:
//
//  1. The registered function creates the plugin.
//  2. Setup is called before the worker takes its first task, or immediately if the
//     worker is already running. If Setup fails, the worker continues without the plugin,
//     and the error is returned to the registering client or written to the worker's log.
//  3. Transition is called for each task state change, if the plugin implements
//     [WorkerTransition].
//  4. Teardown is called when the plugin is removed, before a replacement with the same
//     name is set up, or when the worker shuts down. It is not called if Setup failed.
//
// Setup and Teardown have no time limit, except that Teardown gets 5 seconds during
// worker shutdown. Their context is cancelled when the worker stops or the client waiting
// for them disconnects.
type WorkerPlugin interface {
	Setup(ctx context.Context, w Worker) error
	Teardown(ctx context.Context, w Worker) error
}

// WorkerTransition is implemented by worker plugins that observe their worker's task
// state changes. Transitions are delivered in order, but asynchronously.
type WorkerTransition interface {
	Transition(key wire.Key, from, to string)
}

// A NannyPlugin runs in every nanny, the parent process of a supervised worker. It can
// set environment variables before the worker starts.
//
// In each nanny, the lifecycle is:
//
//  1. The registered function creates the plugin.
//  2. Setup is called before the worker process starts, or immediately if it is already
//     running.
//  3. Restart is called if the plugin implements [NannyRestart] and the worker is already
//     running.
//  4. Teardown is called when the plugin is removed, before a replacement with the same
//     name is set up, or when the worker stops permanently. The plugin survives restarts
//     of the worker process.
type NannyPlugin interface {
	Setup(ctx context.Context, n Nanny) error
	Teardown(ctx context.Context, n Nanny) error
}

// NannyRestart is implemented by nanny plugins that may need the worker to be restarted
// after Setup, for example because they changed its environment.
type NannyRestart interface {
	// Restart reports whether the worker should be restarted.
	Restart() bool
}

// A SchedulerPlugin runs in the scheduler. To be notified of events, it can implement
// optional interfaces such as [Transitioner] and [WorkerAdder].
//
// The lifecycle is:
//
//  1. The function registered by a client creates the plugin.
//  2. Start is called. If it fails, the plugin is not installed.
//  3. UpdateGraph, Transition, AddWorker, RemoveWorker, AddClient, RemoveClient, LogEvent
//     and Restart are called in the order in which the events occur.
//  4. BeforeClose is called when the scheduler starts to shut down, while workers and
//     clients are still connected.
//  5. Close is called when the scheduler shuts down or the plugin is removed. No calls
//     follow it.
//
// Calls to a plugin are made one at a time. The scheduler does not wait for the calls in
// step 3, so a plugin that falls far behind misses some events.
type SchedulerPlugin interface {
	Start(ctx context.Context, s Scheduler) error
}

// Closer is implemented by scheduler plugins that need to clean up.
type Closer interface {
	Close(ctx context.Context) error
}

// BeforeCloser is implemented by scheduler plugins that need to act before workers and
// clients are disconnected.
type BeforeCloser interface {
	BeforeClose(ctx context.Context) error
}

// GraphUpdater is implemented by scheduler plugins that observe task submissions.
type GraphUpdater interface {
	UpdateGraph(client string, keys []wire.Key)
}

// Restarter is implemented by scheduler plugins that observe cluster restarts, in which
// all tasks are forgotten and all workers are restarted.
type Restarter interface{ Restart() }

// A Transition describes a change in a task's state.
type Transition struct {
	Key      wire.Key
	From, To string // state names, as in Dask
	Stimulus string // ID of the stimulus that caused the change
	Time     time.Time
}

// Transitioner is implemented by scheduler plugins that observe every task state change.
type Transitioner interface{ Transition(t Transition) }

// WorkerAdder is implemented by scheduler plugins that observe workers joining.
type WorkerAdder interface{ AddWorker(address string) }

// WorkerRemover is implemented by scheduler plugins that observe workers leaving.
type WorkerRemover interface{ RemoveWorker(address string) }

// ClientAdder is implemented by scheduler plugins that observe clients connecting.
type ClientAdder interface{ AddClient(id string) }

// ClientRemover is implemented by scheduler plugins that observe clients disconnecting.
type ClientRemover interface{ RemoveClient(id string) }

// EventLogger is implemented by scheduler plugins that observe logged events. The message
// is encoded as msgpack and may contain pickles.
type EventLogger interface {
	LogEvent(topic string, msg wire.Opaque)
}

// Downscaler is implemented by scheduler plugins that protect workers from being removed
// when the cluster scales down. Its method may be called concurrently with the plugin's
// other methods. If it takes more than five seconds, no worker is removed in that round.
type Downscaler interface {
	// ValidWorkersDownscaling returns the subset of workers that may be shut down.
	ValidWorkersDownscaling(workers []string) []string
}

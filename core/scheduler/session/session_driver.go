package session

import (
	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/wire"
)

// Driver carries out what a session decides. Its methods, and those of each Link, are called in the
// middle of a change. They may query the session and send messages, but must not change it or block.
type Driver interface {
	// Flush writes the messages that the connections have queued, and handles the reports in the task state
	// machine's output. The session has already passed the messages in out to the connections.
	Flush(out state.Output)

	// Notify reports a change.
	Notify(Notice)
}

// Link is a connection to a worker or client.
type Link interface {
	// Send queues a message until the next Driver.Flush.
	Send(wire.Msg)

	// Close closes the connection and discards the queued messages.
	Close()
}

// WorkerLink is a connection to a worker.
type WorkerLink interface {
	Link

	// Detach is called just before the worker is removed. The connection stays open until Close.
	Detach(reason string)
}

// Notice is a change that the driver may have to act on.
type Notice interface{ notice() }

type (
	// WorkerAdded reports that a worker has registered.
	WorkerAdded struct{ Worker *Worker }

	// WorkerStatusChanged reports a new Worker.Status.
	WorkerStatusChanged struct{ Worker *Worker }

	// WorkerAbsent reports that contact with a worker was lost. WorkerReturned or WorkerRemoved follows.
	WorkerAbsent struct{ Worker *Worker }

	// WorkerReturned reports that a worker is no longer absent.
	WorkerReturned struct{ Worker *Worker }

	// WorkerRemoved reports that a worker has left or was lost.
	WorkerRemoved struct {
		Worker *Worker
		Reason string
	}

	// WorkerExpired follows WorkerRemoved if the worker exceeded its TTL. Its nanny should replace it.
	WorkerExpired struct{ Worker *Worker }

	// RuntimeWithdrawn reports that a worker could not start a runtime.
	RuntimeWithdrawn struct {
		Worker          *Worker
		Runtime, Reason string
	}

	// NanniesChanged reports a change in the nannies whose workers have not joined yet.
	NanniesChanged struct{}

	// ClientAdded reports a new client. It is not repeated when the client reconnects.
	ClientAdded struct{ Client *Client }

	// ClientRemoved reports that a client's futures and locks were released.
	ClientRemoved struct{ Client *Client }

	// ClientWarning is a text to show to a client's user.
	ClientWarning struct {
		Client *Client
		Text   string
	}

	// RerunWarning is a warning for a Python client whose new tasks wait for abandoned ones. gdask's client shows
	// Problem, with its own call that interrupts them. Dask's shows Text.
	RerunWarning struct {
		Client        *Client
		Text, Problem string
		Running       []wire.Key
	}

	// AdmissionChanged says which connecting peers must wait for the uploads of an earlier scheduler.
	AdmissionChanged struct{ HoldWorkers, HoldPrograms bool }

	// BatchSettled reports that some batch has settled.
	BatchSettled struct{}

	// IdleTimeout asks the driver to shut the scheduler down.
	IdleTimeout struct{}

	// LogLine is a line for the scheduler's log.
	LogLine struct {
		Level  hclog.Level
		Text   string
		Fields []any
	}
)

func (WorkerAdded) notice()         {}
func (WorkerStatusChanged) notice() {}
func (WorkerAbsent) notice()        {}
func (WorkerReturned) notice()      {}
func (WorkerRemoved) notice()       {}
func (WorkerExpired) notice()       {}
func (RuntimeWithdrawn) notice()    {}
func (NanniesChanged) notice()      {}
func (ClientAdded) notice()         {}
func (ClientRemoved) notice()       {}
func (ClientWarning) notice()       {}
func (RerunWarning) notice()        {}
func (AdmissionChanged) notice()    {}
func (BatchSettled) notice()        {}
func (IdleTimeout) notice()         {}
func (LogLine) notice()             {}

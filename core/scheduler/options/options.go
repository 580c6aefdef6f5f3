// Package options defines the scheduler options, which are shared by all parts of the scheduler.
package options

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/core/scheduler/tracing"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Options configures a scheduler. Transports is required; all other fields default to
// Dask's values.
type Options struct {
	// State configures task placement, work stealing and failure limits. If nil,
	// [state.DefaultConfig] is used.
	State *state.Config

	// Admission lists the plugins that must accept each request that adds work or code, in order.
	Admission []admission.Stage

	// Listen lists the addresses to listen on, such as "tcp://127.0.0.1:8786". The first
	// is advertised to workers and clients. If empty, the scheduler uses a free loopback
	// port with the default protocol.
	Listen []string

	// DashboardAddress is the HTTP server's address: host:port, or :port for loopback
	// only. The default is :8787, and "none" disables the server. If the port is in use,
	// the system picks a free one.
	DashboardAddress string

	// DashboardPrefix is an optional path, such as /foo, under which all pages are served.
	DashboardPrefix string

	// DashboardLink is the template for the status page URL shown to users. It may
	// contain {scheme}, {host}, {port}, {prefix} and environment variable names in
	// braces. The default is {scheme}://{host}:{port}{prefix}/status.
	DashboardLink string

	// DashboardHandlers adds handlers to the HTTP server, keyed by a path such as
	// /models/. One with the path of a built-in page replaces it. Like those pages, they are protected against
	// cross-site requests and other local users, but not against other hosts that can reach the server.
	DashboardHandlers httpserver.Pages

	// DashboardHosts lists the host names under which the HTTP server is reached through
	// proxies or DNS. Requests for unknown host names are rejected.
	DashboardHosts []string

	// DashboardFrameOrigins lists the origins, such as http://localhost:8888, whose pages
	// may show the dashboard's panels in frames. If it is empty and the process was started
	// from a Jupyter kernel or terminal, it defaults to that Jupyter server.
	DashboardFrameOrigins []string

	// DashboardAllowOtherUsers serves all pages to other users on the same machine, such
	// as a proxy running under its own account. By default they can access only /health,
	// /ready and /metrics.
	DashboardAllowOtherUsers bool

	// DashboardTLS holds the HTTP server's certificates. The zero value means plain HTTP.
	DashboardTLS security.WebServer

	// HTTPAPI enables /api/v1. Mutating endpoints require the token, unless the caller is
	// a local process of the scheduler's user.
	HTTPAPI bool

	// Preload lists functions and executables to run when the scheduler starts and stops.
	Preload hook.Preload

	// BlockedHandlers lists the operations that the scheduler rejects.
	BlockedHandlers []string

	// IdleTimeout shuts down the scheduler and its workers once no task has run or
	// changed state for this long. Zero means no timeout.
	IdleTimeout time.Duration

	// UnsupportedTasks decides what happens to a task whose runtime no worker or pool
	// supports: "fail" fails it immediately, and "wait" keeps it pending and warns its
	// client. If empty, such tasks fail in a cluster that starts its own workers, unless
	// State.NoWorkersTimeout is set or State.FailFast is not. Otherwise those two decide.
	// Python tasks wait by default.
	UnsupportedTasks string

	// ClientGrace is how long a gdask client's futures are kept after it loses its
	// connection. Zero means 30 seconds, which is how long clients try to reconnect. A
	// negative value disables the grace period.
	ClientGrace time.Duration

	// WorkerGrace is how long a worker keeps its results, actors and running tasks after the last sign
	// of life from its host. Zero means Wire.WriteTimeout if that is set, and otherwise 28 seconds. A
	// negative value removes a worker as soon as its connection fails.
	WorkerGrace time.Duration

	// ClientTTL is how long a gdask client may be unresponsive before its connection is
	// considered lost. Zero means six heartbeats. A negative value means no limit.
	ClientTTL time.Duration

	// GDaskWorkerTTL is how long a gdask worker may be unresponsive before it is
	// considered lost. Zero means State.WorkerTTL, which applies to all other workers. A
	// negative value means no limit.
	GDaskWorkerTTL time.Duration

	// RequestTimeout is how long a worker or nanny has to respond to a request. Zero
	// means 30 seconds.
	RequestTimeout time.Duration

	// ConnectTimeout is the timeout for connecting to a worker or nanny. Zero means 5 seconds.
	ConnectTimeout time.Duration

	// Wire configures connections. Its WriteTimeout is how long a peer may leave a
	// message unread before it is considered lost; zero means 60 seconds.
	Wire wire.Settings

	// StateDirectory is where the scheduler keeps its journal, from which the next
	// scheduler continues after a restart or a crash, also at another address. If empty, it is
	// the gdask directory in the user's state directory, and the address must stay the same.
	StateDirectory string

	// JournalName selects a journal in the state directory, which is created if necessary. If
	// empty, the scheduler finds its journal by its address and JournalOwner.
	JournalName string

	// JournalOwner identifies the scheduler when its address changes. Clusters set it themselves.
	JournalOwner statefile.Owner

	// DisableJournal keeps the state in memory only, so it does not outlive the scheduler.
	DisableJournal bool

	// StartEmpty moves the journal and the batches aside instead of continuing from them. It
	// has no effect without a journal.
	StartEmpty bool

	// BatchDirectory is where the scheduler keeps batches and their output. If empty, it is
	// next to the journal, or a temporary directory if there is no journal.
	BatchDirectory string

	// BatchHold is how long restored batches wait for a submit, retry or cancel request before they
	// start tasks. It is for a scheduler that was started to handle such a request.
	BatchHold time.Duration

	// Security holds the scheduler's certificates and controls who may connect.
	Security security.Options

	// LeaseTimeout is how long a lease lasts without being refreshed. Zero means 30
	// seconds. It applies to leases held by Python clients and to semaphores created by
	// Go clients. Other leases held by Go clients last as long as the client is
	// connected.
	LeaseTimeout time.Duration

	// Coord holds the remaining timing settings for locks, queues and variables.
	Coord coord.Config

	// EventLength is the number of events kept per topic. Zero means 1000.
	EventLength int

	// EventsCleanupDelay is how long the events of a worker or client are kept after it
	// leaves. Zero means one hour.
	EventsCleanupDelay time.Duration

	// LogLength is the number of log lines kept for clients to fetch. Zero means 10,000.
	LogLength int

	// TaskStreamLength is the number of task runs kept once a client has requested the
	// task stream. Zero means 100,000.
	TaskStreamLength int

	// OTLPEndpoint is the URL of an OpenTelemetry collector that receives graph and task
	// traces, such as http://localhost:4318. If empty, the OTEL_EXPORTER_OTLP_ENDPOINT
	// environment variable is used. "none" disables tracing.
	OTLPEndpoint string

	// Programs controls which client programs may run on workers.
	Programs Programs

	// DumpDirectory is the directory in which clients may have the scheduler write state
	// dumps. If empty, such requests are rejected.
	DumpDirectory string

	// The remaining fields are supplied by the program that embeds the scheduler.

	// Transports is the set of comm protocols available in this process.
	Transports *comm.Set

	// Functions holds the functions that clients may run on the scheduler, and the
	// constructors of scheduler plugins. It may be nil.
	Functions *task.Registry

	// GraphReader reads graphs from Python clients. If nil, such graphs are rejected with
	// an error that explains what to install.
	GraphReader GraphReader

	// Version is the version that the scheduler reports. The default is "dev".
	Version string

	// Logger receives the scheduler's log. If nil, the log is discarded.
	Logger hclog.Logger
}

// GraphReader converts a Python client's graph, which is opaque to the scheduler, into tasks.
type GraphReader interface {
	// Read returns the tasks in g with their dependencies, annotations and order. It
	// blocks only the client that sent g, and may be called concurrently.
	Read(ctx context.Context, g *wire.UpdateGraph) ([]wire.TaskDef, error)
}

// DefaultOptions returns the values used for fields that are left unset.
func DefaultOptions() Options {
	return Options{
		State:              new(state.DefaultConfig()),
		DashboardAddress:   ":8787",
		ClientGrace:        30 * time.Second,
		WorkerGrace:        28 * time.Second,
		RequestTimeout:     30 * time.Second,
		ConnectTimeout:     5 * time.Second,
		Wire:               wire.Settings{WriteTimeout: time.Minute},
		LeaseTimeout:       30 * time.Second,
		Coord:              coord.DefaultConfig(),
		EventLength:        1000,
		EventsCleanupDelay: time.Hour,
		LogLength:          10_000,
		TaskStreamLength:   100_000,
		Programs:           Programs{Senders: Authenticated},
	}
}

// WithDefaults validates the options and replaces zero values with their defaults.
func (o Options) WithDefaults() (_ Options, err error) {
	if o.Transports == nil {
		return o, errors.New("scheduler: no protocols configured; set Options.Transports")
	}
	if o.Transports, err = o.Transports.WithSecurity(o.Security, security.Scheduler); err != nil {
		return o, fmt.Errorf("scheduler: %w", err)
	}

	o.Wire.Access = o.Transports.Access()

	if len(o.Listen) == 0 {
		address, err := o.Transports.ListenAddressFor(comm.Join(o.Transports.Default(), "127.0.0.1:0"))
		if err != nil {
			return o, fmt.Errorf("scheduler: %w", err)
		}
		o.Listen = []string{address}
	}

	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}

	d := DefaultOptions()
	setDefault(&o.State, d.State)
	setDefault(&o.DashboardAddress, d.DashboardAddress)
	setDefault(&o.ClientGrace, d.ClientGrace)
	setDefault(&o.WorkerGrace, o.Wire.WriteTimeout)
	setDefault(&o.WorkerGrace, d.WorkerGrace)
	setDefault(&o.RequestTimeout, d.RequestTimeout)
	setDefault(&o.ConnectTimeout, d.ConnectTimeout)
	setDefault(&o.Wire.WriteTimeout, d.Wire.WriteTimeout)
	setDefault(&o.LeaseTimeout, d.LeaseTimeout)
	setDefault(&o.EventLength, d.EventLength)
	setDefault(&o.EventsCleanupDelay, d.EventsCleanupDelay)
	setDefault(&o.LogLength, d.LogLength)
	setDefault(&o.TaskStreamLength, d.TaskStreamLength)
	setDefault(&o.Version, "dev")

	if o.Programs, err = o.Programs.withDefaults(d.Programs); err != nil {
		return o, err
	}
	if o.DashboardPrefix, err = CompletePrefix(o.DashboardPrefix); err != nil {
		return o, fmt.Errorf("scheduler: %w", err)
	}
	if o.DashboardFrameOrigins, err = completeFrameOrigins(o.DashboardFrameOrigins); err != nil {
		return o, field.Errorf("scheduler: %s: %w", field.Name("DashboardFrameOrigins"), err)
	}
	if err = hook.CheckBlocked("Scheduler", o.BlockedHandlers); err != nil {
		return o, fmt.Errorf("scheduler: BlockedHandlers: %w", err)
	}
	if _, err = (DashboardServer{}).Link(o.DashboardLink); err != nil {
		return o, fmt.Errorf("scheduler: %w", err)
	}

	if e := o.OTLPEndpoint; e != "" && e != tracing.Off {
		if err := tracing.CheckEndpoint(e); err != nil {
			return o, field.Errorf("scheduler: invalid %s %q: %w",
				field.Name("OTLPEndpoint"), tracing.RedactEndpoint(e), err)
		}
	}

	if o.LogLength < 0 || o.TaskStreamLength < 0 {
		return o, field.Errorf("scheduler: %s (%d) and %s (%d) must not be negative; use 0 for the default",
			field.Name("LogLength"), o.LogLength, field.Name("TaskStreamLength"), o.TaskStreamLength)
	}
	if u := o.UnsupportedTasks; u != "" && u != state.FailUnsupported && u != state.AwaitUnsupported {
		return o, field.Errorf("scheduler: invalid %s %q: must be %s or %s",
			field.Name("UnsupportedTasks"), u, state.FailUnsupported, state.AwaitUnsupported)
	}

	if o.Functions == nil {
		o.Functions = task.NewRegistry()
	}

	return o, nil
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

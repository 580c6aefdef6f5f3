// Package options has the options of a scheduler, which all its parts share.
package options

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/coord"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/core/scheduler/tracing"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/httpserver"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Options of a scheduler. The zero value has Dask's defaults, but for Transports,
// which is required.
type Options struct {
	// State has the rules by which tasks are placed, stolen and given up; nil means
	// [state.DefaultConfig].
	State *state.Config
	// Listen are the addresses to listen on, such as "tcp://127.0.0.1:8786"; workers
	// and clients are told the first. Empty: a free port of loopback, by the default protocol.
	Listen []string
	// DashboardAddress is where the HTTP server listens: host:port, or :port for loopback alone. "" is :8787, and "none" is no
	// HTTP server. When the port is taken, the system chooses another one.
	DashboardAddress string
	// DashboardPrefix is a path such as /foo, below which all pages are then.
	DashboardPrefix string
	// DashboardLink is the template for the address of the status page that users get. {scheme}, {host}, {port} and {prefix}
	// are replaced, and so are names of environment variables in braces. "" is {scheme}://{host}:{port}{prefix}/status.
	DashboardLink string
	// DashboardHandlers are pages that your program adds to the HTTP server, by path, such as /models/. They are protected like
	// the others: from pages of other sites and from other users of this machine, and not from other machines that can reach the server.
	DashboardHandlers httpserver.Pages
	// DashboardHosts are names by which proxies and name servers know the HTTP server. It refuses requests
	// for names that are not its own.
	DashboardHosts []string
	// DashboardAllowOtherUsers has the HTTP server serve all pages to other users of its machine, such as a proxy with an
	// account of its own. Otherwise they get /health, /ready and /metrics alone.
	DashboardAllowOtherUsers bool
	// DashboardTLS has the certificates of the HTTP server; the zero value is HTTP without encryption.
	DashboardTLS security.WebServer
	// HTTPAPI serves /api/v1. Its pages that change something are for processes of the scheduler's
	// user on its machine, and for those who send the token.
	HTTPAPI bool
	// Preload are functions and executables that run when the scheduler starts and
	// ends.
	Preload hook.Preload
	// BlockedHandlers are operations that the scheduler does not answer.
	BlockedHandlers []string

	// IdleTimeout ends the scheduler and its workers when no task ran or changed its
	// state for that long; 0 means never.
	IdleTimeout time.Duration
	// ClientGrace is how long the futures of a gdask client outlive its connection;
	// 0 means 30 s, as long as clients try to reconnect. Negative: not at all.
	ClientGrace time.Duration
	// ClientTTL is how long the connection of a gdask client may be silent before it
	// counts as lost; 0 means six heartbeats. Negative: for ever.
	ClientTTL time.Duration
	// GDaskWorkerTTL is how long a gdask worker may be silent before it counts as
	// lost; 0 means State.WorkerTTL, which counts for other workers. Negative: for ever.
	GDaskWorkerTTL time.Duration
	// RequestTimeout is how long a worker or nanny may take to answer a request; 0
	// means 30 s.
	RequestTimeout time.Duration
	// ConnectTimeout is how long a connection to a worker or nanny may take; 0 means
	// 5 s.
	ConnectTimeout time.Duration
	// Wire configures connections. WriteTimeout is how long a peer may leave a message
	// unread before it counts as lost; 0 means 60 s.
	Wire wire.Settings

	// StateDirectory is where a scheduler leaves its state to the next one when it is restarted on purpose; "" is gdask in the user's
	// cache directory.
	StateDirectory string

	// Security has the scheduler's certificates, and says who may connect.
	Security security.Options

	// LeaseTimeout is how long a lease of a Python client, or one of a semaphore that
	// a Go client made, lasts without a refresh; 0 means 30 s. (Other leases of Go
	// clients last as long as the client is connected.)
	LeaseTimeout time.Duration
	// Coord has the other times of locks, queues and variables.
	Coord coord.Config

	// EventLength is how many events of one topic are kept; 0 means 1000.
	EventLength int
	// EventsCleanupDelay is how long the events of a worker or client outlive it; 0
	// means an hour.
	EventsCleanupDelay time.Duration
	// LogLength is how many lines of its log the scheduler shows to clients; 0 means
	// 10,000.
	LogLength int
	// TaskStreamLength is how many runs of tasks are kept once a client has asked for
	// them; 0 means 100,000.
	TaskStreamLength int
	// OTLPEndpoint is the address of an OpenTelemetry collector, such as http://localhost:4318, that gets traces of graphs and tasks.
	// "" is that of the variable OTEL_EXPORTER_OTLP_ENDPOINT, if that is set. "none" is no traces.
	OTLPEndpoint string
	// Programs say which programs of clients may run on the workers.
	Programs Programs
	// DumpDirectory is where clients may have the scheduler write dumps of its state;
	// "" is nowhere.
	DumpDirectory string

	// The program that the scheduler is a part of.

	// Transports are the protocols of this process.
	Transports *comm.Set
	// Functions are the functions of this program that clients may have the scheduler
	// run, and the constructors of its plugins; nil means none.
	Functions *task.Registry
	// GraphReader reads the graphs of Python clients; nil refuses them with an error
	// that says what to install.
	GraphReader GraphReader
	// Version is what the scheduler says of itself; "" means "dev".
	Version string
	// Logger gets what operators should know; nil means nobody.
	Logger hclog.Logger
}

// GraphReader turns the graph of a Python client, which the scheduler cannot read,
// into tasks.
type GraphReader interface {
	// Read returns the tasks of g, with their dependencies, annotations and order.
	// Only the client that sent g waits for it. Several calls may run at once.
	Read(ctx context.Context, g *wire.UpdateGraph) ([]wire.TaskDef, error)
}

// DefaultOptions has what fields that are 0 or "" stand for.
func DefaultOptions() Options {
	return Options{
		State: new(state.DefaultConfig()), DashboardAddress: ":8787",
		ClientGrace: 30 * time.Second, RequestTimeout: 30 * time.Second, ConnectTimeout: 5 * time.Second,
		Wire:         wire.Settings{WriteTimeout: time.Minute},
		LeaseTimeout: 30 * time.Second, Coord: coord.DefaultConfig(),
		EventLength: 1000, EventsCleanupDelay: time.Hour, LogLength: 10_000, TaskStreamLength: 100_000,
		Programs: Programs{Senders: Authenticated, MaxSize: 1 << 30, Store: program.StoreOptions{Size: program.DefaultStoreSize}},
	}
}

// WithDefaults checks the options and replaces zero values by their defaults.
func (o Options) WithDefaults() (_ Options, err error) {
	if o.Transports == nil {
		return o, errors.New("scheduler: no protocols given; set Options.Transports")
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
	if err = hook.CheckBlocked("Scheduler", o.BlockedHandlers); err != nil {
		return o, fmt.Errorf("scheduler: BlockedHandlers: %w", err)
	}
	if _, err = (DashboardServer{}).Link(o.DashboardLink); err != nil {
		return o, fmt.Errorf("scheduler: %w", err)
	}
	if e := o.OTLPEndpoint; e != "" && e != tracing.Off {
		if err := tracing.CheckEndpoint(e); err != nil {
			return o, field.Errorf("scheduler: %s is %q; %w", field.Name("OTLPEndpoint"), e, err)
		}
	}
	if o.LogLength < 0 || o.TaskStreamLength < 0 {
		return o, field.Errorf("scheduler: %s is %d, and %s is %d; give 1 or more, or 0 for the default",
			field.Name("LogLength"), o.LogLength, field.Name("TaskStreamLength"), o.TaskStreamLength)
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

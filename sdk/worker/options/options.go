// Package options defines the options for workers. Package worker provides aliases for
// its types, so most programs do not need to import it.
package options

import (
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/security"
)

// StartOptions configures a single worker. gdask passes it to every worker class, whether
// the class runs in-process or as a plugin.
type StartOptions struct {
	Scheduler   string // scheduler's contact address; required
	Name        string // defaults to the worker's address
	NThreads    int    // number of concurrent tasks; at least 1
	MemoryLimit int64  // in bytes; 0 means no limit

	// ListenAddress is an address such as "tcp://127.0.0.1:0". By default the worker uses
	// the scheduler's protocol, and listens on loopback if the scheduler does.
	ListenAddress  string
	ContactAddress string // address advertised to peers; defaults to the listen address
	Nanny          string // address of the worker's nanny, if any
	Program        string // program ID of the worker process; computed from its executable if empty
	NannyListen    string // nanny's listen address; by default derived from the scheduler's

	// SchedulerFile is the file that Scheduler came from, if any. The worker reads it again
	// whenever it connects, since the next scheduler may have another address.
	SchedulerFile string `json:",omitempty"`

	// Lifetime is how long the worker runs before it is stopped, and StopsAt is when that will
	// happen. They are zero if unknown. The worker only reports them to the scheduler.
	Lifetime time.Duration `json:",omitempty"`
	StopsAt  time.Time     `json:",omitzero"`

	// PauseTimeout is how long the worker waits for a scheduler that is paused but still connected,
	// if that is longer than DeathTimeout.
	PauseTimeout time.Duration `json:",omitempty"`

	Pool  string `json:",omitempty"` // name of the worker's pool; empty if it was not started by a cluster
	Index int    `json:",omitempty"` // position among the workers of the same pool and class on this host, from 0

	// Environment holds the environment variables that tasks get in addition to those of
	// the worker's process. A plugin's own environment is minimal.
	Environment map[string]string `json:",omitempty"`

	// Layers lists the worker's classes, outermost first, if it has several or its only class
	// runs in another process. gdask sets it after it has started those processes.
	Layers []Layer `json:",omitempty"`

	Options
}

// A Layer is one of a worker's classes. If it has neither Socket nor HasEngine, it is
// built in or written in Python.
type Layer struct {
	Name    string `json:"name"`
	Version string `json:"version,omitempty"`

	// Socket is the path of the Unix socket on which the class's process waits for the engine.
	Socket string `json:"socket,omitempty"`

	// HasEngine marks the class that is asked to start the worker, if it is a plugin.
	HasEngine bool `json:"has_engine,omitempty"`

	// Runtimes are those in the description of a layer, which has no others unless its setup says so.
	Runtimes []string `json:"runtimes,omitempty"`

	// RequiresPython makes the worker start its Python process before it joins the cluster.
	RequiresPython bool `json:"requires_python,omitempty"`

	// SettingsHash is a hash of the class's configuration, arguments and environment variables.
	SettingsHash string `json:"settings_hash,omitempty"`

	// Pid is the ID of a layer's process. The engine stops the worker if that process is idle and
	// does not respond for FrozenAfter, unless that is zero.
	Pid         int           `json:"pid,omitempty"`
	FrozenAfter time.Duration `json:"frozen_after,omitempty"`
}

// FrozenLayer returns the words with which a worker's error names a class that is suspended or hangs.
// gdask recognizes them in the errors of its plugins' engines, so they must not change.
func FrozenLayer(class string) string { return "worker class " + class + " was frozen" }

// Options holds the settings shared by all workers in a cluster. The zero value uses the
// defaults.
//
// Options are passed to other processes as JSON. The first few also have dedicated fields
// in the worker plugin protocol, because workers not built with this SDK need them too.
type Options struct {
	// Resources maps resource names to the amount available on each worker.
	Resources map[string]float64 `json:"resources,omitempty"`

	// Runtimes limits workers to the named runtimes, such as "go" or "python". A worker
	// fails to start unless all of them are available, so listing "python" starts its
	// Python process immediately. By default, workers offer every runtime of their class.
	Runtimes []string `json:"runtimes,omitempty"`

	// LocalDirectory is the directory in which workers store files. The default is a
	// private directory under the system temporary directory.
	LocalDirectory string `json:"local_directory,omitempty"`

	// DashboardAddress is the address at which each worker serves /health and /metrics,
	// such as "127.0.0.1:0". If empty, these endpoints are disabled.
	DashboardAddress string `json:"dashboard_address,omitempty"`

	// DashboardHosts lists DNS names of the workers' hosts. The server at
	// DashboardAddress rejects requests for host names that it does not recognize.
	DashboardHosts []string `json:"dashboard_hosts,omitempty"`

	// DeathTimeout is how long a worker waits for a scheduler before exiting with an
	// error. It applies at startup and after losing the scheduler, for example during an
	// upgrade; the worker keeps its results in the meantime. If the scheduler has a
	// journal, running tasks continue, and the timeout starts when each has finished or
	// seceded. If zero, the worker waits indefinitely at startup and for
	// DefaultDeathTimeout after that.
	DeathTimeout time.Duration `json:"death_timeout,omitempty"`

	// Memory configures the response to memory pressure. If nil, [DefaultMemory] is used.
	Memory *Memory `json:"memory,omitempty"`

	// Preload lists functions and executables to run at worker startup and shutdown.
	Preload hook.Preload `json:"preload,omitzero"`

	// BlockedHandlers lists the operations that workers reject.
	BlockedHandlers []string `json:"blocked_handlers,omitempty"`

	// Programs configures where workers store client programs. Workers on the same host
	// share the store.
	Programs program.StoreOptions `json:"programs,omitzero"`

	// Tuning holds size limits and timeouts.
	Tuning Tuning `json:"tuning,omitzero"`

	// Security holds the workers' certificates and controls who may connect to them.
	Security security.Options `json:"security,omitzero"`
}

// DefaultDeathTimeout is the default value of Options.DeathTimeout. It is long enough to
// cover a scheduler upgrade.
const DefaultDeathTimeout = 5 * time.Minute

// DefaultOptions returns Dask's defaults, which apply to fields that are zero or nil.
func DefaultOptions() Options {
	return Options{Memory: new(DefaultMemory()), Tuning: DefaultTuning()}
}

// Tuning holds a worker's size limits and timeouts, which can also be set in Dask's
// configuration. Zero-valued fields use the defaults.
type Tuning struct {
	// LogLength is the number of log lines a worker retains for clients. The default is 10,000.
	LogLength int `json:"log_length,omitempty"`

	// StoryLength is the number of task transitions a worker retains. The default is
	// 1,000, and a negative value disables the history.
	StoryLength int `json:"story_length,omitempty"`

	// Incoming is the number of peers that may fetch from a worker concurrently. The
	// default is 10. The limit is doubled for peers on the same host.
	Incoming int `json:"incoming,omitempty"`

	// Outgoing is the number of peers that a worker fetches from concurrently. The
	// default is 50.
	Outgoing int `json:"outgoing,omitempty"`

	// MessageBytes limits the total size of the values fetched from a peer in one
	// request. The default is 50 MB.
	MessageBytes int64 `json:"message_bytes,omitempty"`

	// PeerTimeout is how long a peer may stop reading before its connection is closed.
	// The default is 1 minute.
	PeerTimeout time.Duration `json:"peer_timeout,omitempty"`

	// ConnectTimeout is the timeout for connecting to a peer. The default is 30 seconds.
	ConnectTimeout time.Duration `json:"connect_timeout,omitempty"`

	// ProgramIdleTimeout is how long a program host keeps running with no tasks, results,
	// actors or plugins. The default is 1 minute.
	ProgramIdleTimeout time.Duration `json:"program_idle_timeout,omitempty"`

	// ProfileInterval is the minimum interval between profile samples. The default is 100
	// ms. The interval is extended if sampling would use more than 1% of a CPU.
	// NoProfiles disables profiling.
	ProfileInterval time.Duration `json:"profile_interval,omitempty"`
	NoProfiles      bool          `json:"no_profiles,omitempty"`

	// NoSharedMemory makes processes on the same host send large values to each other
	// instead of sharing memory. It affects the entire process that runs or starts such
	// workers, and any processes that it starts later.
	NoSharedMemory bool `json:"no_shared_memory,omitempty"`
}

// DefaultTuning returns the default tuning, which matches Dask's except for PeerTimeout
// and ProgramIdleTimeout.
func DefaultTuning() Tuning {
	return Tuning{
		LogLength:          10_000,
		StoryLength:        1_000,
		Incoming:           10,
		Outgoing:           50,
		MessageBytes:       50e6,
		PeerTimeout:        time.Minute,
		ConnectTimeout:     comm.DefaultConnectTimeout,
		ProgramIdleTimeout: time.Minute,
		ProfileInterval:    100 * time.Millisecond,
	}
}

// WithDefaults returns a copy of t with zero-valued fields set to their defaults.
func (t Tuning) WithDefaults() Tuning {
	d := DefaultTuning()
	if t.StoryLength == 0 {
		t.StoryLength = d.StoryLength
	}

	setDefault(&t.LogLength, d.LogLength)
	setDefault(&t.Incoming, d.Incoming)
	setDefault(&t.Outgoing, d.Outgoing)
	setDefault(&t.MessageBytes, d.MessageBytes)
	setDefault(&t.PeerTimeout, d.PeerTimeout)
	setDefault(&t.ConnectTimeout, d.ConnectTimeout)
	setDefault(&t.ProgramIdleTimeout, d.ProgramIdleTimeout)
	setDefault(&t.ProfileInterval, d.ProfileInterval)
	return t
}

func setDefault[T int | int64 | time.Duration](option *T, value T) {
	if *option <= 0 {
		*option = value
	}
}

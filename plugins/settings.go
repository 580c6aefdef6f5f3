package plugins

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// Settings specifies the available plugins and how to run them. Only Builtins and Logger
// are required. Package core/cluster fills in the program-specific fields, from Builtins
// onward. The other fields are sent as JSON to a cluster manager's job processes.
type Settings struct {
	// Dirs lists plugin directories. They are searched before GDASK_PLUGIN_PATH and the
	// directories of installed plugins.
	Dirs []string

	// ModuleDirs lists where a Python class is looked for if Python does not find its module, such as
	// the directories of the configuration files.
	ModuleDirs []string `json:",omitempty"`

	// Strict rejects external plugins that have no checksum.
	Strict bool

	// LockFile is the path of a lock file; see package lockfile. A plugin without a
	// checksum in its settings must match the one in the lock file. The file is reread
	// each time a plugin starts, so plugins can be replaced while a cluster is running.
	// If LockFile is empty or does not exist, nothing is locked.
	LockFile string `json:",omitempty"`

	// Checksums takes the place of LockFile in a job, whose machine may not have that
	// file. It holds the locked checksums by plugin, such as "comm/quic", and then by
	// platform, such as "linux/amd64". See [Settings.ForJob].
	Checksums map[string]map[string]string `json:",omitzero"`

	// InstallCommand is the command that error messages suggest for installing the
	// plugins in the lock file. The default is "gdask plugin install".
	InstallCommand string `json:",omitempty"`

	// Classes holds the worker class settings, by name.
	Classes map[string]ClassSettings

	// Protocols holds the comm plugin settings, by name.
	Protocols map[string]ProtocolSettings

	// Managers holds the cluster manager settings, by name.
	Managers map[string]ManagerSettings

	// Admission holds the admission plugin settings, by name.
	Admission map[string]AdmissionSettings `json:",omitempty"`

	// Nanny configures the supervision of worker processes.
	Nanny NannySettings

	// Lifetime is how long workers run before they retire.
	Lifetime Lifetime

	// HideOutput stops the output of task and plugin processes from being written to
	// Output. It is logged at debug level instead.
	HideOutput bool

	// Builtins lists this program's worker classes.
	Builtins []*worker.Class `json:"-"`

	// Scripts holds this program's interpreted worker classes, by name. Each function
	// receives the interpreter that the user configured as the class's command, or "" for
	// the default. A script replaces a class of the same name in Builtins.
	Scripts map[string]func(interpreter string) launch.Script `json:"-"`

	// BuiltinManagers lists this program's cluster managers.
	BuiltinManagers []*clustermanager.Class `json:"-"`

	// Transports holds the protocols that nannies listen on. If it is nil, workers have
	// no nannies and only this process can restart them.
	Transports *comm.Set `json:"-"`

	// CommPlugins holds the comm plugins used by Transports, or nil. WorkerClasses closes them,
	// unless BorrowsCommPlugins is set.
	CommPlugins        *CommPlugins `json:"-"`
	BorrowsCommPlugins bool         `json:",omitempty"`

	// Functions holds the functions that clients can run on nannies, and the constructors
	// for nanny plugins.
	Functions *task.Registry `json:"-"`

	// Environ is this process's environment. If nil, os.Environ is used.
	Environ []string `json:"-"`

	// Directory is the working directory of plugin and worker processes. If empty, it is this process's.
	Directory string `json:",omitempty"`

	// Group tells apart pools of one scheduler that have the same name, so that each numbers its workers from 0.
	Group string

	// Memory monitors worker processes that have a memory limit. If nil, they are not monitored.
	Memory MemoryWatch `json:"-"`

	// OnExit is called when a worker process exits, and must not block. If a process is
	// stopped for exceeding its memory limit, OnExit is called beforehand with Ending
	// set, and again after the exit. For a requested stop, it is called only beforehand,
	// with Expected set. If OnExit is nil, the worker's nanny notifies the scheduler.
	OnExit func(worker.ExitReport) `json:"-"`

	// Output receives the output of task and plugin processes as whole lines, each
	// prefixed with its worker or protocol name. A task's JSON objects get a "worker" field
	// instead. Lines are dropped if it blocks for 5 seconds.
	// If nil, output is only logged; package core/cluster sets it to os.Stderr.
	Output io.Writer `json:"-"`

	// Logger receives plugin logs.
	Logger hclog.Logger `json:"-"`
}

func (s *Settings) installCommand() string { return cmp.Or(s.InstallCommand, "gdask plugin install") }

// Mismatch returns the error message for a file whose checksum does not match the lock file.
func (s *Settings) Mismatch(path string) string {
	if s.inJob() {
		return fmt.Sprintf("%s does not match the cluster's %s; replace it with the locked build for %s",
			path, s.LockFile, lockfile.Platform())
	}
	return fmt.Sprintf("%s does not match %s; run \"%s\" to restore the locked file, or \"%s %s\" to accept this one",
		path, s.LockFile, s.installCommand(), s.installCommand(), path)
}

// NannySettings configures the supervision of worker processes.
type NannySettings struct {
	Environ         map[string]string // worker environment defaults; overridden by PreSpawn and this process
	PreSpawn        map[string]string // worker environment defaults; overridden by this process
	Env             map[string]string // worker environment; overrides this process and the class's Env
	BlockedHandlers []string          // operations that nannies reject
	Preload         hook.Preload      // functions and executables run at nanny startup and shutdown
}

// DefaultPreSpawn returns the environment variables that Dask sets for worker processes.
// They make the allocator return memory to the system early, and stop numeric libraries
// from starting threads.
func DefaultPreSpawn() map[string]string {
	return map[string]string{
		"MALLOC_TRIM_THRESHOLD_": "65536",
		"OMP_NUM_THREADS":        "1",
		"MKL_NUM_THREADS":        "1",
		"OPENBLAS_NUM_THREADS":   "1",
	}
}

// Lifetime limits how long workers run.
type Lifetime struct {
	Duration time.Duration // 0 means unlimited
	Stagger  time.Duration // maximum random offset, in either direction
	Restart  bool          // restart the worker process when its lifetime expires
}

// A MemoryWatch monitors one process's memory until ctx is done. If the process uses too
// much, it calls terminate(false) to send SIGTERM, and then terminate(true) to send
// SIGKILL if necessary.
type MemoryWatch func(ctx context.Context, p WatchedProcess, terminate func(kill bool))

// WatchedProcess is a worker process with a memory limit.
type WatchedProcess struct {
	Worker    string // worker name, or class name if unnamed
	Pid       int
	Limit     int64         // bytes
	Terminate float64       // fraction of the limit at which the process is terminated; 0 disables
	Interval  time.Duration // polling interval; 0 means 100 ms
}

// RunProcess is the value of ProtocolSettings.Run or ManagerSettings.Run that runs a
// built-in plugin in a separate process.
const RunProcess = "process"

// ProtocolSettings configures one comm protocol.
type ProtocolSettings struct {
	ClassSettings

	// Run selects where a built-in protocol runs: "" for inside each process that uses
	// it, or "process" for a separate shared process. External plugins always run in a
	// separate process.
	Run string
}

// ManagerSettings configures one cluster manager.
type ManagerSettings struct {
	ClassSettings

	// Run selects where a built-in manager runs: "" for this process, or "process" for a
	// separate one. External plugins always run in a separate process.
	Run string
}

// AdmissionSettings configures one admission plugin.
type AdmissionSettings struct {
	ClassSettings

	// Timeout limits each decision, including the wait for a restart. The default is 10 seconds.
	Timeout time.Duration

	// AcceptOnFailure lets requests pass if the plugin fails or times out. By default, they are rejected.
	AcceptOnFailure bool
}

// ClassSettings configures one plugin of any kind.
type ClassSettings struct {
	// Command is the absolute path of the executable, which may declare any class name.
	// If empty, it is looked up by class name.
	Command string

	// Args holds the command's arguments.
	Args []string

	// Checksum is the executable's expected checksum, as "sha256:...". If empty, it is
	// not verified.
	Checksum string

	// Version is the version that the plugin must report, such as 1.2.0, or 1.2 for any
	// 1.2.x. It also selects among multiple files. If empty, any version is accepted.
	Version string

	// Env holds environment variables for the plugin's processes.
	Env map[string]string

	// EnvPassthrough names the environment variables to inherit from this process.
	EnvPassthrough []string

	// Override allows the plugin to replace a built-in class of the same name.
	Override bool

	// MTLS is "auto", "on" or "off". The default, "auto", enables it for external plugins.
	MTLS string

	// StartTimeout is how long the plugin may be idle before it responds. The default is
	// 30 seconds. For a worker class, it also extends every shorter limit on the start of a
	// worker, which includes the class's setup.
	StartTimeout time.Duration

	// Restart controls whether the plugin is restarted after it exits.
	Restart supervise.Policy

	// Config is the plugin's own configuration.
	Config map[string]any

	// Engine selects the engine that runs a worker plugin's tasks: [EngineAuto], the default,
	// [EngineOwn] or [EngineInstalled]. Other kinds of plugins have no engine.
	Engine string `json:",omitempty"`
}

// Values of ClassSettings.Engine.
const (
	EngineAuto      = "auto"      // the plugin's, unless it is outdated or another class needs a different one
	EngineOwn       = "own"       // the one in the plugin's executable
	EngineInstalled = "installed" // this program's; the plugin runs as a layer
)

package plugins

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker"
)

// Settings say which plugins there are, and how to run them. Only Builtins and Logger are required.
// Package core/cluster fills in what the program has, from Builtins on. The others reach the
// processes of a cluster manager's jobs as JSON.
type Settings struct {
	// Dirs are directories with plugins. They come before those of GDASK_PLUGIN_PATH and of installed plugins.
	Dirs []string
	// Strict refuses external plugins without a checksum.
	Strict bool
	// LockFile is the path of a lock file, see package lockfile. Plugins whose settings have no checksum must have that of the lock file. It
	// is read again at each start of a plugin, so that a plugin can be replaced while a cluster runs. "" and a missing file lock nothing.
	LockFile string `json:",omitempty"`
	// InstallCommand installs what the lock file names. Errors tell it; "" is gdask plugin install.
	InstallCommand string `json:",omitempty"`
	// Classes are the settings of worker classes, by name.
	Classes map[string]ClassSettings
	// Protocols are the settings of comm plugins, by name.
	Protocols map[string]ProtocolSettings
	// Managers are the settings of cluster managers, by name.
	Managers map[string]ManagerSettings
	// Nanny says how worker processes are supervised.
	Nanny NannySettings
	// Lifetime is how long workers live before they retire.
	Lifetime Lifetime
	// HideOutput keeps what functions and plugins print in their processes from Output. Then it
	// is only logged, for debugging.
	HideOutput bool

	// Builtins are the worker classes of this program.
	Builtins []*worker.Class `json:"-"`
	// Scripts are the worker classes of this program that an interpreter runs, by their names. Each function gets the interpreter that the
	// user has chosen as the command of the class; "" is the default. A script takes the place of a class of its name in Builtins.
	Scripts map[string]func(interpreter string) launch.Script `json:"-"`
	// BuiltinManagers are the cluster managers of this program.
	BuiltinManagers []*clustermanager.Class `json:"-"`
	// Transports are the protocols that nannies listen with. Without them workers have no
	// nannies, and only this process can restart them.
	Transports *comm.Set `json:"-"`
	// CommPlugins are the comm plugins that Transports has, or nil. WorkerClasses closes them.
	CommPlugins *CommPlugins `json:"-"`
	// Functions are the functions that clients may have nannies run, and the constructors
	// of their plugins.
	Functions *task.Registry `json:"-"`
	// Environ is the environment of this process; nil means os.Environ.
	Environ []string `json:"-"`
	// Memory watches the memory of worker processes that have a limit; nil: nobody does.
	Memory MemoryWatch `json:"-"`
	// OnExit is called for worker processes that end, and must not block. When one is ended
	// for its memory, OnExit is called before, with Ending set, and again at the end.
	// When somebody asked for the end, OnExit is called only before, with Expected set. With nil, the nanny of the worker tells
	// the scheduler.
	OnExit func(worker.ExitReport) `json:"-"`
	// Output gets what functions and plugins print in their processes: whole lines, each after
	// the name of its worker or protocol. Lines are left out when it takes nothing for 5 s. nil means that
	// they are only logged; package core/cluster sets os.Stderr.
	Output io.Writer `json:"-"`
	// Logger gets the logs of plugins.
	Logger hclog.Logger `json:"-"`
}

func (s *Settings) installCommand() string { return cmp.Or(s.InstallCommand, "gdask plugin install") }

// Mismatch says what to do about a file that is not the one of the lock file.
func (s *Settings) Mismatch(path string) string {
	return fmt.Sprintf("%s is not the file that %s names; `%s` puts that back, and `%s %s` accepts this one",
		path, s.LockFile, s.installCommand(), s.installCommand(), path)
}

// NannySettings say how worker processes are supervised.
type NannySettings struct {
	Environ         map[string]string // variables of worker processes, unless PreSpawn or this process has them
	PreSpawn        map[string]string // variables of worker processes, unless this process has them
	Env             map[string]string // variables of worker processes, also when this process has others
	BlockedHandlers []string          // operations that nannies do not answer
	Preload         hook.Preload      // functions and executables that run when a nanny starts and ends
}

// DefaultPreSpawn are the variables that Dask gives worker processes: they return memory
// to the system early, and keep numeric libraries from starting threads.
func DefaultPreSpawn() map[string]string {
	return map[string]string{
		"MALLOC_TRIM_THRESHOLD_": "65536", "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1",
	}
}

// Lifetime is how long workers live.
type Lifetime struct {
	Duration time.Duration // 0: for ever
	Stagger  time.Duration // the most by which a lifetime is longer or shorter, at random
	Restart  bool          // a worker process is started again afterwards
}

// MemoryWatch watches the memory of one process until ctx ends. When it is too much,
// MemoryWatch calls terminate with false, which sends SIGTERM, and when that does not help
// with true, which sends SIGKILL.
type MemoryWatch func(ctx context.Context, p WatchedProcess, terminate func(kill bool))

// WatchedProcess is a worker process with a memory limit.
type WatchedProcess struct {
	Worker    string // its name, or the class when it has none
	Pid       int
	Limit     int64         // bytes
	Terminate float64       // part of the limit beyond which it is ended; 0 never
	Interval  time.Duration // between two looks at its memory; 0 is 100 ms
}

// RunProcess is the value of ProtocolSettings.Run and ManagerSettings.Run for a builtin one in a process of its own.
const RunProcess = "process"

// ProtocolSettings are the settings of one comm protocol.
type ProtocolSettings struct {
	ClassSettings
	// Run says where a builtin protocol runs: "" in the processes that use it, "process" in one of its own, which they
	// share. Plugins always have one.
	Run string
}

// ManagerSettings are the settings of one cluster manager.
type ManagerSettings struct {
	ClassSettings
	// Run says where a builtin manager runs: "" in this process, "process" in one of its own, as plugins always do.
	Run string
}

// ClassSettings are the settings of one worker class, comm protocol or cluster manager.
type ClassSettings struct {
	Command        string            // absolute path of the executable, whatever it calls its class; "" finds it by the name of the class
	Args           []string          // its arguments
	Checksum       string            // of the executable, "sha256:..."; "" is not checked
	Version        string            // that the plugin must say it has, such as 1.2.0, or 1.2 for all that begin so; "" is any. It chooses among several files
	Env            map[string]string // variables for its processes
	EnvPassthrough []string          // names of variables that it gets from this process
	Override       bool              // it may replace a builtin class of its name
	MTLS           string            // auto, on or off; "" means auto: on for external plugins
	StartTimeout   time.Duration     // how long it may do nothing before it answers; 0 means 30 s
	Restart        supervise.Policy  // whether it is started again when it ended
	Config         map[string]any    // its own configuration
}

package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	osexec "os/exec"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/usermetrics"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/options"
)

// Settings configures a worker. Zero-valued fields use the defaults.
type Settings struct {
	options.StartOptions

	Transports *comm.Set      // required
	Registry   *task.Registry // functions for the "go" runtime; default none

	// Runtimes is the table of supported runtimes, after applying Options.Runtimes. The
	// default has only Go.
	Runtimes exec.Runtimes

	// Class and ClassVersion identify the worker class to operators.
	Class, ClassVersion string

	// OpenProgram returns the executable of a program whose functions tasks call. By
	// default it uses the executable that the scheduler accepted.
	OpenProgram func(ctx context.Context, id string) (*program.Executable, error)

	// Python configures the host of the "python" runtime, if Runtimes has it.
	Python PythonSettings

	// Execute runs a task. The default is [exec.Run.Invoke].
	Execute func(ctx context.Context, r *exec.Run) (any, error)

	// Page, if non-nil, renders the worker class's page on the scheduler's dashboard.
	Page func(ctx context.Context) (string, error)

	// Metrics, if non-nil, returns the worker class's metrics.
	Metrics func(ctx context.Context) []usermetrics.Metric

	// ProgramCommand, if non-nil, may modify the command that starts a program host.
	ProgramCommand func(*osexec.Cmd) error

	// OneCallPerThread limits concurrent Execute calls to the number of threads.
	OneCallPerThread bool

	// StartProgramsFirst starts a task's program before Execute is called.
	StartProgramsFirst bool

	// DefinesRuntimes is set if a worker class provides the function of a runtime.
	DefinesRuntimes bool

	// ExecuteLatency is how long Execute may spend consulting layers before it runs a task.
	ExecuteLatency time.Duration

	// HostsAllFunctions runs the functions of this executable in a program host too, like
	// any other program's, so that ProgramCommand and variables apply to them.
	HostsAllFunctions bool

	// ResourceProviders names the class that provides each of the Resources, unless it is configured.
	ResourceProviders map[string]string

	// Rejoin is how long the worker tries to reconnect after losing its scheduler. If
	// negative, the worker exits immediately. The default is the death timeout.
	Rejoin time.Duration

	// OwnProcess indicates that this is the only worker in the process. If so, the memory
	// limit also applies to the Go runtime.
	OwnProcess bool

	// Process is the state shared with other workers in this process. If nil, nothing is shared.
	Process *Process
	Logger  hclog.Logger // logs are discarded if nil
	Wire    wire.Settings
}

// Intervals and timeouts that are not configurable.
const (
	// A scheduler without a grace period is considered lost if it stops reading, or stops replying, for this long.
	schedulerWriteTimeout = 30 * time.Second
	heartbeatTimeout      = 30 * time.Second

	keepAliveInterval   = 60 * time.Second
	findMissingInterval = time.Second // between lookups of missing inputs
	defaultHeartbeat    = 500 * time.Millisecond

	registerTimeout     = 30 * time.Second // per registration attempt
	joinWarningInterval = 10 * time.Second // between warnings about failed attempts

	// The delay between registration attempts stays short, because recovered tasks wait for
	// the slowest worker.
	maxRegisterBackoff = 500 * time.Millisecond

	retireTimeout      = 30 * time.Second // for handing off data during Stop
	restartTimeout     = time.Minute      // for the nanny to stop this process
	closeStreamTimeout = 2 * time.Second  // for flushing the final messages to the scheduler

	// A disk that takes longer than this to create a directory is too slow for spilling.
	slowDirectory = time.Second

	transferTimeout = time.Minute // per fetch, plus the payload's transfer time at minTransferRate
	minTransferRate = 1e6         // bytes per second

	callStackTimeout     = 5 * time.Second // for program hosts to return call stacks
	collectionTimeout    = 5 * time.Second // for program hosts to collect garbage
	closeProgramsTimeout = 5 * time.Second // for program hosts to exit
)

func (s Settings) withDefaults() (Settings, error) {
	if s.Scheduler == "" {
		return s, errors.New("missing scheduler address; specify one such as tcp://127.0.0.1:8786")
	}
	if s.Transports == nil {
		return s, errors.New("worker: missing transports; provide a comm.Set that supports the scheduler's scheme")
	}

	var err error
	s.StartOptions, err = s.WithReadAddresses()
	if err != nil {
		return s, err
	}

	s.Transports, err = s.Transports.WithSecurity(s.Security, security.Worker)
	if err != nil {
		return s, fmt.Errorf("worker: %w", err)
	}

	s.Wire.Access = s.Transports.Access()
	s.NThreads = max(s.NThreads, 1)
	if s.Registry == nil {
		s.Registry = task.NewRegistry()
	}
	if len(s.Runtimes) == 0 {
		s.Runtimes = exec.Runtimes{exec.GoRuntime()}
	}
	if s.Runtimes.Find(exec.RuntimePython) != nil {
		s.Python.takePreloads(&s.Preload, s.Registry)
	}
	if s.Process == nil {
		s.Process = NewProcess()
	}

	memory := options.DefaultMemory()
	if s.Memory != nil {
		memory = *s.Memory
	}
	s.Memory = &memory
	if err := memory.Check(); err != nil {
		return s, err
	}
	if memory.Interval <= 0 {
		memory.Interval = options.DefaultMemory().Interval
	}

	if s.Rejoin == 0 {
		s.Rejoin = cmp.Or(s.DeathTimeout, options.DefaultDeathTimeout)
	}
	if s.Logger == nil {
		s.Logger = hclog.NewNullLogger()
	}

	s.Tuning = s.Tuning.WithDefaults()
	if s.Wire.WriteTimeout == 0 {
		s.Wire.WriteTimeout = s.Tuning.PeerTimeout
	}

	return s, nil
}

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

// Settings of a worker. Zero fields take the defaults.
type Settings struct {
	options.StartOptions

	Transports *comm.Set      // required
	Registry   *task.Registry // functions of the runtime "go"; default: none
	Runtimes   []string       // of the tasks that the worker understands; default: "go" alone
	// Class and ClassVersion say how the worker runs tasks. Operators see them.
	Class, ClassVersion string
	// OpenProgram returns the executable of another program, whose functions tasks call; default:
	// the one that the scheduler has accepted.
	OpenProgram func(ctx context.Context, id string) (*program.Executable, error)
	// Python returns how to start the process for tasks of the runtime "python", whose source it writes
	// below dir; nil: the worker runs no such tasks.
	Python func(ctx context.Context, dir string, env []string) (path string, args []string, err error)
	// pythonPreloads are those of the preloads that the Python process runs.
	pythonPreloads []string
	// Execute runs a task; default: [exec.Run.Invoke].
	Execute func(ctx context.Context, r *exec.Run) (any, error)
	// Page returns the worker class's page for the scheduler's dashboard; default: it has none.
	Page func(ctx context.Context) (string, error)
	// Metrics returns figures of the worker class; default: none.
	Metrics func(ctx context.Context) []usermetrics.Metric
	// ProgramCommand may change how other programs are started; default: not at all.
	ProgramCommand func(*osexec.Cmd) error
	// OneCallPerThread says that Execute cannot have more calls at a time than there are threads.
	OneCallPerThread bool
	// Rejoin is how long a worker that has lost its scheduler tries to join it again.
	// Workers with a negative value end at once. Default is the death timeout.
	Rejoin time.Duration
	// OwnProcess says that no other worker is in this process. The memory limit then
	// applies to the Go runtime too.
	OwnProcess bool
	// Process is what the workers of this process share; default: nothing.
	Process *Process
	Logger  hclog.Logger // default: none
	Wire    wire.Settings
}

// Times that no option changes.
const (
	schedulerWriteTimeout = 30 * time.Second // after which a scheduler that does not read counts as lost
	keepAliveInterval     = 60 * time.Second
	findMissingInterval   = time.Second // between two questions where missing inputs are
	defaultHeartbeat      = 500 * time.Millisecond
	registerTimeout       = 30 * time.Second // for one registration
	heartbeatTimeout      = 30 * time.Second // after which a silent scheduler counts as lost
	retireTimeout         = 30 * time.Second // for handing data on when the worker is stopped
	restartTimeout        = time.Minute      // for the nanny to end this process
	closeStreamTimeout    = 2 * time.Second  // for the last messages to the scheduler
	slowDirectory         = time.Second      // a disk on which making a directory takes longer is too slow for values
	transferTimeout       = time.Minute      // for a copy from a peer, plus the time for its bytes at slowestTransfer
	callStackTimeout      = 5 * time.Second  // for program hosts to say where their tasks are
	collectionTimeout     = 5 * time.Second  // for program hosts to collect garbage
	closeProgramsTimeout  = 5 * time.Second  // for program hosts to end
	slowestTransfer       = 1e6              // bytes per second
)

func (s Settings) withDefaults() (Settings, error) {
	if s.Scheduler == "" {
		return s, errors.New("worker: no scheduler address; give the contact address, such as tcp://127.0.0.1:8786")
	}
	if s.Transports == nil {
		return s, errors.New("worker: no transports; give a comm.Set with the scheduler's scheme")
	}
	var err error
	if s.StartOptions, err = s.WithReadAddresses(); err != nil {
		return s, err
	}
	if s.Transports, err = s.Transports.WithSecurity(s.Security, security.Worker); err != nil {
		return s, fmt.Errorf("worker: %w", err)
	}
	s.Wire.Access = s.Transports.Access()
	s.NThreads = max(s.NThreads, 1)
	if s.Registry == nil {
		s.Registry = task.NewRegistry()
	}
	if s.Python != nil {
		s.Preload.Names, s.pythonPreloads = splitPreloads(s.Preload.Names, s.Registry)
	}
	if len(s.Runtimes) == 0 {
		s.Runtimes = []string{exec.RuntimeGo}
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

package worker

import "github.com/gdask/gdask/sdk/worker/options"

// StartOptions configures a single worker. It combines Options with the scheduler to join.
//
// It has these fields, which [options.StartOptions] documents:
//
//	Scheduler      string
//	Name           string
//	NThreads       int
//	MemoryLimit    int64
//	ListenAddress  string
//	ContactAddress string
//	Nanny          string
//	Program        string
//	NannyListen    string
//	SchedulerFile  string
//	Lifetime       time.Duration
//	StopsAt        time.Time
//	PauseTimeout   time.Duration
//	Pool           string
//	Index          int
//	Environment    map[string]string
//	Layers         []Layer
//	Options
type StartOptions = options.StartOptions

// Options holds the settings shared by all workers in a cluster. The zero value uses
// the defaults.
//
// It has these fields, which [options.Options] documents:
//
//	Resources        map[string]float64
//	Runtimes         []string
//	LocalDirectory   string
//	DashboardAddress string
//	DashboardHosts   []string
//	DeathTimeout     time.Duration
//	Memory           *Memory
//	Preload          hook.Preload
//	BlockedHandlers  []string
//	Programs         program.StoreOptions
//	Tuning           Tuning
//	Security         security.Options
type Options = options.Options

// Layer is one of the classes of a worker that has several.
//
// It has these fields, which [options.Layer] documents:
//
//	Name           string
//	Version        string
//	Socket         string
//	HasEngine      bool
//	Runtimes       []string
//	RequiresPython bool
//	SettingsHash   string
//	Pid            int
//	FrozenAfter    time.Duration
type Layer = options.Layer

// Memory configures how a worker responds to memory pressure.
//
// It has these fields, which [options.Memory] documents:
//
//	Target      float64
//	Spill       float64
//	Pause       float64
//	Terminate   float64
//	Transfer    float64
//	MaxSpill    int64
//	Compression string
//	Interval    time.Duration
type Memory = options.Memory

// Tuning holds a worker's size limits and timeouts.
//
// It has these fields, which [options.Tuning] documents:
//
//	LogLength          int
//	StoryLength        int
//	Incoming           int
//	Outgoing           int
//	MessageBytes       int64
//	PeerTimeout        time.Duration
//	ConnectTimeout     time.Duration
//	ProgramIdleTimeout time.Duration
//	ProfileInterval    time.Duration
//	NoProfiles         bool
//	NoSharedMemory     bool
type Tuning = options.Tuning

// DefaultDeathTimeout is the default value of Options.DeathTimeout.
const DefaultDeathTimeout = options.DefaultDeathTimeout

// DefaultOptions returns Dask's defaults, which apply to fields that are zero or nil.
func DefaultOptions() Options { return options.DefaultOptions() }

// DefaultMemory returns Dask's default memory settings.
func DefaultMemory() Memory { return options.DefaultMemory() }

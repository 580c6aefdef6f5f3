// Package calls sends function calls from a worker's slots to program hosts. Queued tasks
// are sent in groups, because a message costs more than a short function.
package calls

import (
	"context"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
)

// Settings configures a Sender.
type Settings struct {
	// Program returns the program ID of this process, or "". It is called only for tasks
	// that name a program.
	Program func() string

	// Borrow returns an idle connection to one of the program's hosts. If near is
	// non-nil, it prefers the program host that holds that value.
	Borrow func(ctx context.Context, program string, near *parent.Value) (Connection, error)

	// OneCallPerSlot makes each slot call the worker class's Execute sequentially. By
	// default, Execute is called concurrently for short tasks to save messages.
	OneCallPerSlot bool

	// StartsFirst starts a task's program before the class's Execute is called. Python always starts first.
	StartsFirst bool

	// AssumeShort groups tasks for Execute before their prefixes have proved short. It lets
	// tests of a class provoke concurrent calls.
	AssumeShort bool

	// ExecuteLatency is how much longer than usual Execute may take to reach Task.Run,
	// because it consults other processes. A group waits that long before it is split.
	ExecuteLatency time.Duration
}

// Connection is implemented by [parent.Connection] and by test fakes.
type Connection interface {
	NewID() uint64

	// Input prepares a stored value for use by runs on this connection.
	Input(key wire.Key, value any) (programhost.Input, error)

	// Run executes runs sequentially in the program host and waits until each has a final
	// result. An error means that the program host exited.
	Run(runs []programhost.Run, report func(results []programhost.Result)) error
	Cancel(run uint64, cause string)

	// Kill kills the program host if it runs only one function at a time, and reports
	// whether it did.
	Kill(cause error) bool

	// IsStarting reports whether the program host may still be loading its functions.
	IsStarting() bool

	// Stored returns the value that the worker stores for a successful result.
	Stored(r *programhost.Result) any
	Return()
}

// A MovingConnection is a [Connection] that can move values to the process for Dask tasks.
type MovingConnection interface {
	Move(moves []parent.Move) error
}

// A Sender sends an executor's calls to program hosts.
type Sender struct {
	executor *exec.Executor
	settings Settings

	sendsOrigins bool // to the Python process; see ExecuteExcept

	executions chan *call      // hands calls to idle callExecute goroutines
	ctx        context.Context // cancelled by Close
	cancel     context.CancelFunc
	secessions wait.Notifier // notified when a call is added to seceded
	short      shortPrefixes

	mu      sync.Mutex
	seceded map[uint64]*call // seceded functions, by program host run ID
	alone   map[string]int   // remaining runs to send individually, by program
}

var _ exec.Remote = (*Sender)(nil)

// New returns a Sender and installs it as e's Remote.
func New(e *exec.Executor, s Settings) *Sender {
	sender := &Sender{
		executor:   e,
		settings:   s,
		executions: make(chan *call),
		seceded:    make(map[uint64]*call),
		alone:      make(map[string]int),
	}
	sender.ctx, sender.cancel = context.WithCancel(context.Background())
	e.SetRemote(sender)
	return sender
}

// NewRun implements exec.Remote.
func (s *Sender) NewRun(msg *wire.ComputeTask) (*exec.Run, exec.RemoteCall) {
	// Python tasks must not wait for the hash of this executable.
	if msg.Program == "" || (msg.Runtime != exec.RuntimePython && msg.Program == s.settings.Program()) {
		return nil, nil
	}
	c := &call{sender: s} // one allocation for both
	return &c.run, c
}

// RunInSlot implements exec.Remote.
func (s *Sender) RunInSlot(r *exec.Run) {
	mayGroup := !s.settings.OneCallPerSlot && !r.HasInnerExecute() && !s.nextIsAlone(r.Message().Program)

	switch hasExecute := s.executor.HasExecute(); {
	case hasExecute && mayGroup:
		s.execute(s.takeShort(r))
	case hasExecute:
		s.execute([]*exec.Run{r})
	case mayGroup:
		s.call(s.executor.TakeWaiting(r))
	default:
		s.call([]*exec.Run{r})
	}
}

// Close implements exec.Remote.
func (s *Sender) Close() { s.cancel() }

// runsAlone is the number of a program's runs that are sent individually after its
// program host dies. It exceeds the combined group size of several slots.
const runsAlone = 1000

// sendAlone disables grouping for the program's next runs.
func (s *Sender) sendAlone(program string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.alone[program] = runsAlone
}

// nextIsAlone reports whether the program's next run must be sent individually, and
// decrements the count.
func (s *Sender) nextIsAlone(program string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	left := s.alone[program]
	if left > 1 {
		s.alone[program] = left - 1
	} else {
		delete(s.alone, program)
	}
	return left > 0
}

// Package child implements the program host for Go programs: the process that runs a
// program's functions on behalf of a worker built from a different program. The contract
// is defined in package programhost.
//
// Functions run through the same code as in a worker, in packages exec, actors and hook.
// The events that these would post to the state machine are sent to the worker instead.
package child

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/helper/socketbuffer"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/actors"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/spill"
	"github.com/gdask/gdask/sdk/worker/internal/taskprofile"
)

// Settings configures a program host.
type Settings struct {
	Socket     string         // path of the worker's socket
	Token      string         // proves that the worker started this process
	Registry   *task.Registry // the program's functions
	Transports *comm.Set      // used by functions to reach the rest of the cluster
}

const (
	connectTimeout = 30 * time.Second // per connection, including the response to Hello

	// disconnectGracePeriod is how long functions get to return after the worker disconnects.
	// Their results can no longer be delivered.
	disconnectGracePeriod = 2 * time.Second
	teardownTimeout       = 5 * time.Second // for closing actors and plugins at shutdown
)

var errStopping = errors.New("worker: program host is shutting down")

type programHost struct {
	settings     Settings
	control      *wire.Conn
	worker       *Worker
	values       storedValues
	requests     requests
	messages     chan *programhost.Request // one-way requests, handled in order
	messagesLost bool                      // some were dropped; owned by serveControl
	cancelled    cancelledRuns
	actors       *actors.Actors
	plugins      *hook.Set[hook.Worker]

	// executor runs the goroutines of actors and non-task functions. Tasks use the
	// executors of the work connections.
	executor *exec.Executor
	spiller  *spill.Spiller // never spills; that is up to the worker
	profile  *taskprofile.Recorder

	ctx    context.Context // cancelled when shutdown starts
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup // goroutines that exit when the connections close

	mu      sync.Mutex
	work    map[*workConnection]struct{}
	stopped bool // no new work connections may be opened
}

// Serve runs functions for a worker. It returns when the worker stops the program host or
// disconnects, or when ctx is done. Functions may still be running at that point, so the
// caller must exit the process.
func Serve(ctx context.Context, s Settings) error {
	control, err := connect(ctx, s, newHello(s.Registry))
	if err != nil {
		return err
	}
	defer func() { _ = control.Close() }()

	stop := context.AfterFunc(ctx, func() { _ = control.Close() })
	defer stop()

	welcome, err := receiveWelcome(control)
	if err != nil {
		return err
	}
	if welcome.SharedMemory {
		control.ShareMemory()
	}
	if welcome.LargeValues {
		control.ReadLargeValues()
	}

	s.Transports, err = WithSecurityOf(welcome, s.Transports)
	if err != nil {
		return err
	}

	if welcome.LocalDirectory != "" {
		sharedmemory.UseDisk(sharedmemory.DiskAt(welcome.LocalDirectory))
	}

	h := newProgramHost(s, control, welcome) //nolint:contextcheck // it has its own context
	h.wg.Go(h.handleMessages)

	if interval := time.Duration(welcome.ProfileInterval * float64(time.Second)); interval > 0 {
		sampler := taskprofile.NewSampler()
		h.wg.Go(func() {
			taskprofile.Repeat(h.ctx, func() time.Duration {
				return sampler.Sample(interval, []*taskprofile.Recorder{h.profile})
			})
		})
	}

	for range welcome.Connections {
		h.openWork()
	}

	grace := h.serveControl()
	return h.close(grace)
}

// connect opens a connection to the worker and sends hello.
func connect(ctx context.Context, s Settings, hello *programhost.Hello) (*wire.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	nc, err := new(net.Dialer).DialContext(ctx, "unix", s.Socket)
	if err != nil {
		return nil, fmt.Errorf("program host: failed to connect to parent worker: %w", err)
	}
	socketbuffer.Enlarge(nc)

	c := wire.NewPlainConn(nc, wire.Settings{})
	c.ReadNotes() // the worker relays values

	hello.Token = s.Token
	hello.SharedMemory = c.CanShareMemory()
	hello.LargeValues = true
	hello.Notes = true
	if err := c.SendValue(&programhost.ToWorker{Hello: hello}); err != nil {
		return nil, errors.Join(fmt.Errorf("program host: %w", err), c.Close())
	}
	return c, nil
}

func newHello(registry *task.Registry) *programhost.Hello {
	hello := &programhost.Hello{
		Connection:    programhost.ControlConnection,
		Version:       programhost.Version,
		OldestVersion: programhost.OldestVersion,
		Pid:           os.Getpid(),
		Language:      "go",
		Operations:    slices.Sorted(maps.Keys(operations())),
	}
	for _, f := range registry.Functions() {
		hello.Functions = append(hello.Functions, programhost.Function{Name: f.Name(), Signature: f.Signature()})
	}
	return hello
}

// receiveWelcome waits for the worker's response to Hello.
func receiveWelcome(c *wire.Conn) (*programhost.Welcome, error) {
	timeout := time.AfterFunc(connectTimeout, func() { _ = c.Close() })
	defer timeout.Stop()

	var m programhost.ToHost
	if err := c.RecvValue(&m); err != nil {
		return nil, fmt.Errorf("program host: no response from worker: %w", err)
	}

	w := m.Welcome
	if w == nil {
		return nil, errors.New("program host: expected a welcome message from the worker")
	}

	if w.Version < programhost.OldestVersion || w.Version > programhost.Version {
		return nil, fmt.Errorf("program host: worker uses contract version %d, but this program supports %d to %d; rebuild "+
			"the program with the worker's version of gdask",
			w.Version, programhost.OldestVersion, programhost.Version)
	}
	return w, nil
}

// WithSecurityOf returns transports configured with the worker's certificates and token.
func WithSecurityOf(welcome *programhost.Welcome, transports *comm.Set) (*comm.Set, error) {
	var o security.Options
	if len(welcome.Security) > 0 {
		if err := json.Unmarshal(welcome.Security, &o); err != nil {
			return nil, fmt.Errorf("program host: invalid security options from worker: %w", err)
		}
	}
	return transports.WithSecurity(o, security.Worker)
}

func newProgramHost(s Settings, control *wire.Conn, welcome *programhost.Welcome) *programHost {
	h := &programHost{
		settings: s,
		control:  control,
		spiller:  spill.New(spill.Settings{}),
		work:     map[*workConnection]struct{}{},
		messages: make(chan *programhost.Request, maxQueuedMessages),
	}
	h.ctx, h.cancel = context.WithCancelCause(context.Background())
	h.worker = NewWorker(h.link(), welcome)
	h.executor = exec.New(exec.Settings{Registry: s.Registry, Worker: h.worker})
	h.actors = actors.New(h.ctx, actors.Settings{Address: welcome.Worker, Executor: h.executor, Logger: h.worker.logger})
	h.profile = taskprofile.NewRecorder(welcome.Threads, h.runningTasks)
	h.plugins = hook.NewSet[hook.Worker](h.worker, s.Registry)
	return h
}

// serveControl serves the control connection until the worker stops the program host or
// disconnects. It returns the grace period for running functions.
func (h *programHost) serveControl() time.Duration {
	for {
		var m programhost.ToHost
		err := h.control.RecvValue(&m)
		incomplete := errors.Is(err, wire.ErrFilesLost)
		if err != nil && !incomplete {
			return disconnectGracePeriod
		}

		h.values.release(m.Release, h.actors)
		h.cancelRuns(m.Cancel)
		for range m.Connect {
			h.openWork()
		}

		if m.HeapLimit > 0 && os.Getenv("GOMEMLIMIT") == "" {
			debug.SetMemoryLimit(m.HeapLimit)
		}

		if m.Answer != nil {
			if incomplete {
				m.Answer.Error = err.Error()
			}
			h.requests.deliver(m.Answer)
		}

		switch r := m.Request; {
		case r == nil:
		case incomplete:
			h.wg.Go(func() { h.sendResponse(&programhost.Answer{ID: r.ID, Error: err.Error()}) })
		case r.ID == 0:
			h.queueMessage(r)
		default:
			h.wg.Go(func() { h.handleRequest(r) })
		}

		if m.Stop != nil {
			return time.Duration(m.Stop.Patience * float64(time.Second))
		}
	}
}

// openWork opens another connection on which the worker can send runs.
func (h *programHost) openWork() {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.stopped {
		return
	}

	w := newWorkConnection(h)
	h.work[w] = struct{}{}
	h.wg.Go(w.open)
}

// workConnections returns the open work connections.
func (h *programHost) workConnections() []*workConnection {
	h.mu.Lock()
	defer h.mu.Unlock()

	all := make([]*workConnection, 0, len(h.work))
	for w := range h.work {
		all = append(all, w)
	}
	return all
}

// runningTasks returns the running tasks and actors across all work connections, by
// goroutine ID.
func (h *programHost) runningTasks() map[uint64]wire.Key {
	running := h.executor.RunningTasks() // actors
	for _, w := range h.workConnections() {
		maps.Copy(running, w.executor.RunningTasks())
	}
	return running
}

// close stops all functions, actors and plugins. It returns an error if any of them do
// not stop in time.
func (h *programHost) close(grace time.Duration) error {
	h.mu.Lock()
	h.stopped = true
	h.mu.Unlock()

	h.cancel(errStopping)
	connections := h.workConnections()
	stopped := make([]<-chan struct{}, 0, len(connections)+1)
	for _, w := range connections {
		stopped = append(stopped, w.close())
	}
	stopped = append(stopped, h.executor.Close(errStopping))

	timeout := time.NewTimer(grace)
	defer timeout.Stop()

	for _, done := range stopped {
		select {
		case <-done:
		case <-timeout.C:
			return fmt.Errorf("program host: some functions did not return within %v of being cancelled", grace)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), teardownTimeout)
	defer cancel()

	return hook.Guard(ctx, "program host: shutdown", func(ctx context.Context) error {
		h.actors.Close()
		pluginsErr := h.plugins.Close(ctx)
		poolErr := h.worker.Close()
		h.wg.Wait()
		return errors.Join(pluginsErr, poolErr)
	})
}

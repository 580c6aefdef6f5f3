// Package nanny is the server that answers the operations of Dask's Nanny, such as
// kill and restart. The worker tells the scheduler its address. The nanny does not
// supervise the worker's process itself: it passes the operations on to a [Control],
// which is the supervisor.
//
// gdask runs one nanny for each worker that has a process of its own:
//
//  1. Start makes it listen.
//  2. Register tells the scheduler about it, and Install installs the scheduler's nanny
//     plugins. This happens before each process of the worker is started, which
//     Environ then gives what the plugins have changed.
//  3. Supervise connects it with the supervisor when the first process runs.
//  4. Close tears down the plugins when the worker has ended for good.
package nanny

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/logs"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

// Control is the supervisor of the worker's process.
type Control interface {
	// Kill ends the process within ctx's time. Another one is started.
	Kill(ctx context.Context, reason string) error
	// Restart is Kill that waits until the next worker has joined.
	Restart(ctx context.Context, reason string) error
	// AwaitReady waits until the worker has joined.
	AwaitReady(ctx context.Context) error
	// ExpectExit says that the process is about to end by itself, and that no other
	// one is to be started.
	ExpectExit()
	// Stop ends the process within ctx's time. No other one is started.
	Stop(ctx context.Context, reason string) error
	// Worker is the contact address of the present worker.
	Worker() string
	// Pid is the id of the present process.
	Pid() int
}

// Settings of a nanny. Scheduler, Transports and Logger are required.
type Settings struct {
	Scheduler  string // contact address
	Name       string // of the worker
	Address    string // to listen on; "" means one that the scheduler can reach
	Transports *comm.Set
	Registry   *task.Registry // functions that clients may run, and that make plugins; nil none
	Blocked    []string       // operations that are refused
	Preload    hook.Preload   // runs at the nanny's start and end
	Security   security.Options
	Python     *PythonSettings // for a worker of Python, else nil
	Logger     hclog.Logger
}

// Nanny answers requests until it is closed.
type Nanny struct {
	settings Settings
	listener *comm.Listener
	server   *wire.Server
	log      *logs.Logger
	plugins  *hook.Set[hook.Nanny]
	python   *python // nil for a worker of Go

	olderScheduler atomic.Bool // see SchedulerIsOlder

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	closed sync.Once
	err    error // of Close

	mu       sync.Mutex // guards the rest
	control  Control    // nil before Supervise
	environ  map[string]string
	exits    []worker.ExitReport // that are not sent yet
	reported chan struct{}       // closed when all are sent; nil when there are none
}

var _ hook.Nanny = (*Nanny)(nil)

// Start returns a nanny that listens. ctx bounds only the start.
func Start(ctx context.Context, s Settings) (*Nanny, error) {
	n := &Nanny{settings: s, environ: map[string]string{}}
	if n.settings.Registry == nil {
		n.settings.Registry = task.NewRegistry()
	}
	var err error
	if n.settings.Transports, err = s.Transports.WithSecurity(s.Security, security.Worker); err != nil {
		return nil, fmt.Errorf("nanny: %w", err)
	}
	n.log = logs.New(s.Logger, "gdask.nanny", maxLogLines, nil)
	n.server = &wire.Server{Settings: n.wireSettings(), Logger: n.log, Handle: n.serveRequest}
	n.plugins = hook.NewSet[hook.Nanny](n, n.settings.Registry)
	address := s.Address
	if address == "" {
		if address, err = n.settings.Transports.ListenAddressFor(s.Scheduler); err != nil {
			return nil, fmt.Errorf("nanny: %w", err)
		}
	}
	if n.listener, err = n.settings.Transports.Listen(ctx, address); err != nil {
		return nil, fmt.Errorf("nanny: listen on %s: %w", address, err)
	}
	if s.Python != nil {
		n.python = &python{nanny: n, settings: *s.Python}
		n.python.settings.Worker.Nanny = n.Address()
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.wg.Go(func() { n.server.Serve(n.ctx, n.listener) })
	s.Preload.Setup(ctx, "nanny", n, n.settings.Registry)
	return n, nil
}

func (n *Nanny) wireSettings() wire.Settings {
	return wire.Settings{WriteTimeout: writeTimeout, Access: n.settings.Transports.Access()}
}

// Supervise gives the nanny the supervisor of the worker's process.
func (n *Nanny) Supervise(c Control) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.control = c
}

// currentControl returns the supervisor, or an error before Supervise was called.
func (n *Nanny) currentControl() (Control, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.control == nil {
		return nil, fmt.Errorf("nanny of worker %s: its process is being started for the first time; ask again later", n.settings.Name)
	}
	return n.control, nil
}

// Address is the nanny's contact address.
func (n *Nanny) Address() string { return n.listener.ContactAddress() }

// Name is the worker's name.
func (n *Nanny) Name() string { return n.settings.Name }

// Scheduler is the scheduler's contact address.
func (n *Nanny) Scheduler() string { return n.settings.Scheduler }

// Logger gets lines that get_logs shows.
func (n *Nanny) Logger() hclog.Logger { return n.log }

// Worker is the contact address of the present worker, "" before the first one.
func (n *Nanny) Worker() string {
	if c, err := n.currentControl(); err == nil {
		return c.Worker()
	}
	return ""
}

// Pid is the id of the worker's process, 0 before the first one.
func (n *Nanny) Pid() int {
	if c, err := n.currentControl(); err == nil {
		return c.Pid()
	}
	return 0
}

// Setenv sets an environment variable for worker processes that are started from now
// on.
func (n *Nanny) Setenv(name, value string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.environ[name] = value
}

// Unsetenv undoes Setenv.
func (n *Nanny) Unsetenv(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.environ, name)
}

// Environ returns an environment with the variables that plugins have set, and without those that they have removed.
func (n *Nanny) Environ(ctx context.Context, env []string) []string {
	if n.python != nil {
		changes := n.python.prepare(ctx)
		env = slices.DeleteFunc(slices.Clone(env), func(kv string) bool {
			name, _, _ := strings.Cut(kv, "=")
			return slices.Contains(changes.GetUnset(), name)
		})
		env = process.WithOverrides(env, changes.GetSet())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return process.WithOverrides(env, n.environ)
}

// writeTimeout is how long a peer may take to read an answer.
const writeTimeout = 30 * time.Second

// teardownTimeout is for the teardown of all plugins in Close.
const teardownTimeout = 5 * time.Second

// Close tears down the plugins and closes all connections. It is safe to call twice.
func (n *Nanny) Close() error {
	n.closed.Do(func() { n.err = n.shutDown() })
	return n.err
}

func (n *Nanny) shutDown() error {
	ctx, cancel := context.WithTimeout(context.Background(), teardownTimeout)
	defer cancel()
	var python sync.WaitGroup
	if n.python != nil {
		python.Go(func() { n.python.close(ctx) })
	}
	err := n.plugins.Close(ctx)
	python.Wait()
	n.settings.Preload.Teardown("nanny", n, n.settings.Registry)
	n.awaitReports()
	n.cancel()
	err = errors.Join(err, n.listener.Close())
	n.server.Close()
	n.wg.Wait()
	return err
}

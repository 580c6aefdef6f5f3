// Package commplugin runs comm plugins. All of a user's processes on a machine share one
// process per plugin, and connect to it with the SDK's pluginsocket package.
//
// Each program watches the shared process with its own supervisor. The first program
// starts the process and the others join it. If it dies, a lock decides which program
// restarts it. The process exits once the last program has detached and no listeners or
// relayed connections remain.
package commplugin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
)

// startTimeout is how long a process may be idle before it starts serving, not counting
// the handshake.
const startTimeout = 30 * time.Second

// joinTimeout is how long another program's process may be idle before it responds.
// Frozen processes are detected sooner.
const joinTimeout = time.Minute

// exitTimeout is how long a process has to exit after its socket refused a connection. If it is still running then,
// the socket is tried again, since macOS also refuses connections while the backlog is full.
const exitTimeout = 250 * time.Millisecond

// retryDelay is the delay before retrying a socket that is busy, or whose process belongs to another program.
const retryDelay = 20 * time.Millisecond

// otherProcessTimeout is how long to wait for another program to restart its process before
// starting a new one.
const otherProcessTimeout = 2 * time.Second

// Settings specifies which plugin to run and how.
type Settings struct {
	Name   string // address scheme
	Socket string // path that the plugin process listens on

	// Find locates a process started by another program. If nil, only Socket is used.
	Find        func(ctx context.Context) (path string)
	Spec        launch.Spec      // launch spec; the process gets its own directory
	Policy      supervise.Policy // restart policy
	FrozenAfter time.Duration    // see supervise.Settings
	Logger      hclog.Logger
}

// Plugin is one program's handle to a comm plugin. It starts a process on the first connection.
type Plugin struct {
	settings    Settings
	joinedOther bool // the last process used another program's settings; accessed only by launch

	replacement atomic.Pointer[replacement] // set by Replace, and taken by launch

	mu      sync.Mutex // guards the fields below
	start   *start
	closed  bool
	started sync.WaitGroup // startups in progress
}

// start tracks the supervisor's startup. The fields after done are set before it is closed.
type start struct {
	done       chan struct{}
	cancel     context.CancelFunc
	supervisor *supervise.Supervisor
	err        error
}

// New returns a Plugin without starting it.
func New(s Settings) *Plugin { return &Plugin{settings: s} }

// errClosed is returned for connections attempted after Close.
var errClosed = errors.New("plugin is closed")

// Connect connects to the plugin's socket, starting a process if none is running. Pass it
// to pluginsocket.NewTransport.
func (p *Plugin) Connect(ctx context.Context) (*net.UnixConn, error) {
	for {
		supervisor, err := p.awaitReady(ctx)
		if err != nil {
			return nil, err
		}

		current := supervisor.Snapshot()
		c, err := pluginsocket.DialSocket(ctx, current.Address)
		if err == nil {
			return c, nil
		}

		timeout := exitTimeout
		if !isNotServed(err) { // no exit to wait for: the backlog is full, or file descriptors ran out
			timeout = retryDelay
		}
		if waitErr := supervisor.AwaitUnready(ctx, current.Pid, timeout); waitErr != nil {
			return nil, fmt.Errorf("cannot connect to the process for plugin %s: %w",
				p.settings.Name, errors.Join(err, ctx.Err()))
		}
	}
}

// Socket returns the path that the plugin process listens on, or will listen on.
func (p *Plugin) Socket() string {
	p.mu.Lock()
	defer p.mu.Unlock()

	if s := p.start; s != nil && s.supervisor != nil {
		if path := s.supervisor.Snapshot().Address; path != "" {
			return path
		}
	}
	return p.settings.Socket
}

// awaitReady waits until a process is running, starting the first one if necessary.
func (p *Plugin) awaitReady(ctx context.Context) (*supervise.Supervisor, error) {
	s, err := p.begin() //nolint:contextcheck // the startup is shared by all callers
	if err != nil {
		return nil, &comm.FatalError{Err: fmt.Errorf("plugin %s: %w", p.settings.Name, err)}
	}

	select {
	case <-s.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("plugin %s has not started yet: %w", p.settings.Name, ctx.Err())
	}

	if s.err != nil {
		return nil, &comm.FatalError{Err: s.err}
	}

	err = s.supervisor.AwaitReady(ctx)
	if errors.Is(err, supervise.ErrExited) {
		return nil, &comm.FatalError{Err: err}
	}
	return s.supervisor, err
}

// begin returns the supervisor's startup, launching a new one if there is none or the
// last one failed.
func (p *Plugin) begin() (*start, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return nil, errClosed
	}

	if s := p.start; s != nil {
		select {
		case <-s.done:
			if s.err == nil {
				return s, nil
			}
		default:
			return s, nil
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	s := &start{done: make(chan struct{}), cancel: cancel}
	p.start = s

	p.started.Go(func() {
		defer cancel()

		supervisor, err := supervise.Start(ctx, supervise.Settings{
			Name:        fmt.Sprintf("comm plugin %q", p.settings.Name),
			Launch:      p.launch,
			Policy:      p.settings.Policy,
			FrozenAfter: p.settings.FrozenAfter,
			Logger:      p.settings.Logger,
		})

		p.mu.Lock()
		s.supervisor = supervisor
		s.err = err
		p.mu.Unlock()
		close(s.done)
	})

	return s, nil
}

// Close detaches from the plugin process, and stops it if no other program is using it.
// It is safe to call more than once.
func (p *Plugin) Close(ctx context.Context) error {
	p.mu.Lock()
	p.closed = true
	s := p.start
	p.mu.Unlock()

	if s == nil {
		return nil
	}

	s.cancel()
	p.started.Wait()
	if s.supervisor == nil {
		return nil
	}

	err := s.supervisor.Stop(ctx, "the program using it is shutting down")
	_ = os.Remove(filepath.Dir(p.settings.Socket)) // fails if other sockets remain
	return err
}

// launch joins the running process or starts a new one.
func (p *Plugin) launch(ctx context.Context) (supervise.Instance, error) {
	r := p.replacement.Swap(nil)
	if r != nil {
		i, err := p.takeOver(ctx, r.spec)
		r.result <- err
		if err == nil {
			return i, nil
		}
	}

	i, err := p.join(ctx)
	if i == nil && err == nil && p.joinedOther {
		i, err = p.waitForOtherProcess(ctx)
	}
	if i != nil || err != nil {
		return i, err
	}

	unlock, err := lockeddir.Lock(ctx, p.settings.Socket+".lock")
	if err != nil {
		return nil, &process.StartError{
			Name:   p.title(),
			Reason: process.ReasonSpawn,
			Err:    fmt.Errorf("acquiring startup lock: %w", err),
		}
	}
	defer unlock()

	if i, err := p.join(ctx); i != nil || err != nil { // another program got there first
		return i, err
	}

	p.joinedOther = false
	return p.startProcess(ctx)
}

// waitForOtherProcess waits for the program that owned the exited process to restart it, since
// only that program knows the settings. It returns nil if no restart happens in time.
func (p *Plugin) waitForOtherProcess(ctx context.Context) (supervise.Instance, error) {
	timeout := time.NewTimer(otherProcessTimeout)
	defer timeout.Stop()

	for {
		select {
		case <-time.After(retryDelay):
		case <-timeout.C:
			return nil, nil //nolint:nilnil // same convention as join
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		if i, err := p.join(ctx); i != nil || err != nil {
			return i, err
		}
	}
}

func (p *Plugin) title() string { return fmt.Sprintf("plugin %q", p.settings.Name) }

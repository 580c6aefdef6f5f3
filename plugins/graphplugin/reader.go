// Package graphplugin runs the plugin that reads graphs from Dask's Python clients and
// executes the Python code they send to the scheduler. The plugin process is started by
// Prepare or on first use, and is restarted if it dies.
//
// # Python code on the scheduler
//
// Functions, scheduler plugins and preloads written in Python see a copy of the
// scheduler's state, and request changes over a single gRPC stream (calls.go). The two
// ends are core/scheduler/requests/usercode/python.go and
// sdk/python/gdask_graph/scheduler.py. Preloads are treated as plugins, and a restarted
// process reinstalls all plugins before it reads any graph.
//
// Large graphs are sent in parts, because gRPC copies whole messages (chunking.go).
package graphplugin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/plugins/launch"
	sdkgraph "github.com/gdask/gdask/sdk/graph"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	graphv1 "github.com/gdask/gdask/sdk/proto/gdask/graph/v1"
	"github.com/gdask/gdask/sdk/wire"
)

// Settings configures a Reader. Only Script is required.
type Settings struct {
	// Script returns the command to execute. For the built-in reader, use python.Program.Script.
	Script launch.Script

	// Env is the process's environment.
	Env []string

	// PackageVersions returns the versions of the named packages in the reader's Python
	// environment. For the built-in reader, use python.Program.PackageVersions. If nil,
	// the versions are unknown.
	PackageVersions func(ctx context.Context, names []string) (map[string]string, error)

	// RunDirs lists candidate parents for the reader's private directory. The first
	// usable one is chosen. The default is process.RunDirBases.
	RunDirs []string

	// CallTimeout limits the time to read one graph, which may require a lot of
	// unpickling. The default is 30 minutes.
	CallTimeout time.Duration

	// StartTimeout is how long the process may be idle during startup. The default is 30
	// seconds.
	StartTimeout time.Duration

	// FrozenAfter is how long the process may stay suspended before it is restarted. The
	// default is [supervise.FrozenAfter].
	FrozenAfter time.Duration

	// BlockedTimeout is how long code whose caller has gone may block all other Python
	// code before the process is restarted. The default is 5 minutes.
	BlockedTimeout time.Duration

	// Logger receives the process's logs. If nil, they are discarded.
	Logger hclog.Logger
}

func (s Settings) withDefaults() Settings {
	if s.CallTimeout == 0 {
		s.CallTimeout = 30 * time.Minute
	}
	if s.StartTimeout == 0 {
		s.StartTimeout = 30 * time.Second
	}
	if s.BlockedTimeout == 0 {
		s.BlockedTimeout = 5 * time.Minute
	}
	if s.Logger == nil {
		s.Logger = hclog.NewNullLogger()
	}
	if len(s.RunDirs) == 0 {
		s.RunDirs = process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))
	}
	return s
}

// Reader is a graph reader whose process runs from Prepare or the first Read until Close.
type Reader struct {
	settings Settings

	prepared sync.Once // see Prepare

	mu       sync.Mutex
	current  *readerProcess
	starting chan struct{} // closed when the current startup finishes; nil if none is in progress
	closed   bool
	handler  HandlerFunc
	plugins  []storedPlugin // in registration order

	restarts   int             // consecutive restarts made to restore plugins
	ctx        context.Context // cancelled by Close
	cancel     context.CancelFunc
	background sync.WaitGroup // goroutines that Close waits for
}

// New returns a Reader without starting its process.
func New(s Settings) *Reader {
	ctx, cancel := context.WithCancel(context.Background())
	return &Reader{settings: s.withDefaults(), ctx: ctx, cancel: cancel}
}

// Prepare starts the process in the background so that the first graph does not have to
// wait for it. Only the first call has any effect. If startup fails, the next Read
// retries and returns the error.
func (r *Reader) Prepare() {
	r.prepared.Do(func() {
		_ = r.runInBackground(func() { // fails only after Close
			if _, err := r.process(r.ctx); err != nil {
				r.settings.Logger.Debug("failed to start graph reader ahead of the first graph", "error", err)
			}
		})
	})
}

var _ sdkgraph.Reader = (*Reader)(nil)

// PackageVersions returns the versions of the named packages in the reader's Python
// environment. It does not start the process.
func (r *Reader) PackageVersions(ctx context.Context, names []string) (map[string]string, error) {
	if r.settings.PackageVersions == nil {
		return nil, nil
	}
	return r.settings.PackageVersions(ctx, names)
}

// errClosed is returned by Read after Close.
var errClosed = errors.New("graph reader: closed")

// Read returns the tasks of a graph. If the plugin cannot read the graph, the error is an
// SDK *graph.Error. If Python or a package is missing, it is the error from
// Settings.Script.
func (r *Reader) Read(ctx context.Context, g *wire.UpdateGraph) ([]wire.TaskDef, error) {
	frames, err := requestFrames(g)
	if err != nil {
		return nil, err
	}

	read := func(ctx context.Context, c *grpc.ClientConn) (*graphv1.ReadResponse, error) {
		return readParts(ctx, graphv1.NewLargeGraphClient(c), frames)
	}
	resp, err := callReader(ctx, r, r.explainReadError, read)
	if err != nil {
		return nil, err
	}

	if e := resp.Error; e != nil {
		return nil, &sdkgraph.Error{
			Text:          e.Text,
			Exception:     e.Exception,
			Traceback:     e.Traceback,
			TracebackText: e.TracebackText,
		}
	}

	return taskDefs(resp.Tasks)
}

// readParts sends a graph and returns the reassembled response.
func readParts(ctx context.Context, c graphv1.LargeGraphClient, frames [][]byte) (*graphv1.ReadResponse, error) {
	stream, err := c.Read(ctx, grpc.MaxCallRecvMsgSize(maxPart), grpc.MaxCallSendMsgSize(maxPart))
	if err != nil {
		return nil, err
	}

	for part, rest := range cut(frames) {
		if err := stream.Send(&graphv1.ReadRequest{Frames: part, Rest: rest}); err != nil {
			break // Recv reports the cause
		}
	}
	_ = stream.CloseSend() // Recv reports this error too

	var tasks taskJoiner
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return &graphv1.ReadResponse{Tasks: tasks.tasks}, nil
		}
		if err != nil || part.Error != nil {
			return part, err
		}

		if err := tasks.add(part); err != nil {
			return nil, err
		}
	}
}

// callReader calls the process, starting it if necessary. If the process dies during the
// call, callReader retries once with a new one, since another client's graph may have
// caused the crash. explain converts the call's error to a user-facing one.
func callReader[T any](
	ctx context.Context, r *Reader, explain func(error) error, call func(context.Context, *grpc.ClientConn) (T, error),
) (resp T, err error) {
	for attempt := 1; ; attempt++ {
		p, err := r.process(ctx)
		if err != nil {
			return resp, err
		}

		err = r.guardCall(ctx, p, func(ctx context.Context) (err error) {
			resp, err = call(ctx, p.Conn())
			return err
		})
		switch {
		case err == nil:
			return resp, nil
		case attempt == 2 || !p.HasEnded():
			return resp, explain(p.explain(err))
		}
		r.settings.Logger.Warn("restarting graph reader and retrying", "reason", p.explain(err))
	}
}

// guardCall calls f, and kills the process if it freezes during the call.
func (r *Reader) guardCall(ctx context.Context, p *readerProcess, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, r.settings.CallTimeout)
	var guard sync.WaitGroup
	guard.Go(func() { p.killWhenFrozen(ctx, r.settings.FrozenAfter) })
	defer guard.Wait()
	defer cancel()

	err := f(ctx)
	switch status.Code(err) {
	case codes.Unavailable:
		supervise.AwaitExit(ctx, p, exitDelay)
	case codes.DeadlineExceeded, codes.Canceled:
		r.killIfBlocked(p) //nolint:contextcheck // ctx is done
	}
	return err
}

func (r *Reader) explainReadError(err error) error {
	switch status.Code(err) {
	case codes.ResourceExhausted:
		return fmt.Errorf("graph reader: task annotations exceed %d MiB: %w; pass large data as an argument instead",
			maxPart>>20, err)
	case codes.DeadlineExceeded:
		return fmt.Errorf("graph reader: timed out reading the graph after %v: %w; submit it in smaller parts",
			r.settings.CallTimeout, err)
	}
	return fmt.Errorf("graph reader: %w", err)
}

// process returns the running process, starting one if necessary. Concurrent callers
// share one startup.
func (r *Reader) process(ctx context.Context) (*readerProcess, error) {
	for {
		r.mu.Lock()
		switch {
		case r.closed:
			r.mu.Unlock()
			return nil, errClosed
		case r.current != nil && !r.current.HasEnded():
			defer r.mu.Unlock()
			return r.current, nil
		case r.starting == nil:
			r.starting = make(chan struct{})
			r.mu.Unlock()
			return r.start(ctx)
		}

		wait := r.starting
		r.mu.Unlock()

		select {
		case <-wait:
		case <-ctx.Done():
			return nil, fmt.Errorf("graph reader: %w", context.Cause(ctx))
		}
	}
}

// start replaces the previous process with a new one, and then closes r.starting.
func (r *Reader) start(ctx context.Context) (*readerProcess, error) {
	r.mu.Lock()
	dead := r.current
	r.mu.Unlock()

	if dead != nil {
		dead.Close()
	}

	p, err := r.startWithPlugins(ctx)

	r.mu.Lock()
	defer r.mu.Unlock()

	close(r.starting)
	r.starting = nil
	r.current = p

	if err == nil && r.closed {
		r.current = nil
		p.Close()
		return nil, errClosed
	}
	return p, err
}

// startWithPlugins starts a process and restores the previous one's plugins. If a plugin
// crashes the process, it is dropped and another process is started.
func (r *Reader) startWithPlugins(ctx context.Context) (*readerProcess, error) {
	for {
		p, err := startProcess(ctx, r.settings)
		if err != nil {
			return nil, err
		}

		r.mu.Lock()
		pluginCount := len(r.plugins)
		r.mu.Unlock()

		if pluginCount == 0 {
			return p, nil
		}

		r.startPlugins(p) //nolint:contextcheck // restore them even if the caller of Read gives up

		r.mu.Lock()
		crashedByPlugin := p.HasEnded() && len(r.plugins) < pluginCount
		if !crashedByPlugin {
			r.restartAfterExit(p)
		}
		r.mu.Unlock()

		if !crashedByPlugin {
			return p, nil
		}
		p.Close()
	}
}

// runInBackground calls f in a goroutine that Close waits for. After Close it returns
// errClosed and does not call f.
func (r *Reader) runInBackground(f func()) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.closed {
		return errClosed
	}
	r.background.Go(f)
	return nil
}

// Close shuts the process down gracefully, and kills it after 5 seconds or when ctx is
// done. Reads in progress fail. It is safe to call more than once.
func (r *Reader) Close(ctx context.Context) error {
	r.mu.Lock()
	r.closed = true
	r.cancel()
	p := r.current
	starting := r.starting
	r.current = nil
	r.mu.Unlock()

	if starting != nil { // start sees r.closed and stops the new process
		select {
		case <-starting:
		case <-ctx.Done():
			return fmt.Errorf("graph reader: waiting for startup before closing: %w", context.Cause(ctx))
		}
	}

	if p != nil {
		p.stop(ctx)
	}

	r.background.Wait()
	return nil
}

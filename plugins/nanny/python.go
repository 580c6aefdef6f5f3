package nanny

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/supervise"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker"
)

const (
	// changesTimeout is how long the Python process may take to report the changes made
	// by plugins. No plugin code runs during that call.
	changesTimeout = 30 * time.Second

	// exitDelay is how long to wait for the process to exit after losing the connection.
	exitDelay = time.Second
)

// PythonSettings enables a nanny to run code from Dask clients: nanny
// plugins, and functions passed to run(nanny=True).
type PythonSettings struct {
	// Launch starts the process that runs the code. It is not called until there is code to run.
	Launch func(ctx context.Context) (*launch.Process, error)

	// Worker holds the worker's options. Its LocalDirectory is inside the nanny's directory.
	Worker worker.StartOptions

	// Start is a value of wire.WorkerPythonStart. The scheduler decides whether to allow Python on demand.
	Start string
}

// python runs Python code for the nanny. If its process dies, the plugins are reinstalled
// in the next one.
type python struct {
	nanny    *Nanny
	settings PythonSettings
	allowed  atomic.Bool // the scheduler allowed Python on demand at the last registration

	mu       sync.Mutex     // guards the fields below
	process  *pythonProcess // latest process; nil before the first
	starting *pythonStart   // nil unless a process is starting
	plugins  []pythonPlugin // in installation order
	changes  *workerv1.ChangesResponse

	skipped sync.Map // names of the plugins that were not installed because the process did not start
}

type pythonPlugin struct {
	name   string
	pickle wire.Opaque // msgpack-encoded
}

// newPythonPlugin copies pickle so that the plugin can outlive the message it came in.
func newPythonPlugin(name string, pickle []byte) pythonPlugin {
	return pythonPlugin{name: name, pickle: wire.Opaque{Raw: slices.Clone(pickle)}}
}

// pythonProcess is a process on which Begin has been called.
type pythonProcess struct {
	*launch.Process
	client workerv1.NannyClient
}

// pythonStart is a process startup that several callers may wait for.
type pythonStart struct {
	done    chan struct{} // closed once the other fields are set
	process *pythonProcess
	err     error
}

// isRefused reports whether clients may not run Python code here.
func (p *python) isRefused() bool {
	return p.settings.Start == wire.PythonOnDemand && !p.allowed.Load()
}

// running returns the running process, or starts one and installs all plugins in it.
func (p *python) running(ctx context.Context) (*pythonProcess, error) {
	if p.isRefused() {
		return nil, errPythonRefused
	}

	p.mu.Lock()
	if p.process != nil && !p.process.HasEnded() && p.starting == nil {
		defer p.mu.Unlock()
		return p.process, nil
	}

	s := p.starting
	if s == nil {
		s = &pythonStart{done: make(chan struct{})}
		p.starting = s
		p.nanny.wg.Go(func() { p.start(s) }) // other callers may still be waiting after ctx is done
	}
	p.mu.Unlock()

	select {
	case <-s.done:
		return s.process, s.err
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the nanny's Python process to start: %w", context.Cause(ctx))
	}
}

// start starts a process after the previous one has exited.
func (p *python) start(s *pythonStart) {
	p.mu.Lock()
	last := p.process
	p.mu.Unlock()

	if last != nil {
		last.Close()
	}

	// Each plugin that crashes the process is dropped, so this loop terminates.
	for {
		s.process, s.err = p.launch(p.nanny.ctx)
		if s.err != nil {
			break
		}

		alive := p.reinstallPlugins(s.process)
		if alive {
			break
		}
	}

	if err := p.nanny.ctx.Err(); s.err == nil && err != nil {
		s.process.Close()
		s.err = fmt.Errorf("nanny: shutting down: %w", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if s.err == nil {
		p.process = s.process
	}

	p.starting = nil
	close(s.done)
}

// launch starts a process and creates the Python nanny in it.
func (p *python) launch(ctx context.Context) (*pythonProcess, error) {
	process, err := p.settings.Launch(ctx)
	if err != nil {
		return nil, fmt.Errorf("failed to start Python process: %w", err)
	}

	request, err := workerv1.NewStartRequest(p.settings.Worker)
	if err != nil {
		process.Close()
		return nil, fmt.Errorf("failed to start Python process: %w", err)
	}

	client := workerv1.NewNannyClient(process.Conn())
	if _, err := client.Begin(ctx, request); err != nil {
		process.Close()
		return nil, fmt.Errorf("failed to start Python process: %w", err)
	}

	p.nanny.wg.Go(func() { p.killWhenFrozen(process) }) // not tied to ctx, which may belong to a single caller
	return &pythonProcess{Process: process, client: client}, nil
}

// killWhenFrozen kills a process that stays suspended, since calls to it would hang. The
// next call starts a new one.
func (p *python) killWhenFrozen(process *launch.Process) {
	if err := supervise.WaitFrozen(p.nanny.ctx, process, 0); err != nil {
		p.nanny.log.Error("restarting nanny's Python process with its plugins", "reason", err)
		process.Signal(syscall.SIGKILL)
	}
}

// reinstallPlugins reinstalls the previous process's plugins in a new one. If a plugin
// crashes the process, it is dropped and reinstallPlugins returns false.
func (p *python) reinstallPlugins(process *pythonProcess) (alive bool) {
	p.mu.Lock()
	plugins := slices.Clone(p.plugins)
	p.mu.Unlock()

	for _, plugin := range plugins {
		_, err := p.install(p.nanny.ctx, process, plugin, true)
		if err == nil {
			continue
		}
		p.nanny.log.Error("plugin failed in nanny's new Python process", "plugin", plugin.name, "error", err)

		if process.HasEnded() {
			p.forget(plugin.name)
			process.Close()
			return false
		}
	}

	return true
}

// has reports whether the named plugin is installed.
func (p *python) has(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.plugins, func(other pythonPlugin) bool { return other.name == name })
}

func (p *python) forget(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.plugins = slices.DeleteFunc(p.plugins, func(other pythonPlugin) bool { return other.name == name })
}

// addPlugin installs a plugin. starting means that a worker process is about to start, so
// the plugin need not restart it.
func (p *python) addPlugin(ctx context.Context, plugin pythonPlugin, starting bool) (wire.Opaque, error) {
	process, err := p.running(ctx)
	if err != nil {
		p.skipped.Store(plugin.name, true)

		if _, missing := errors.AsType[*interpreter.MissingError](err); missing {
			// The worker cannot run Python tasks either, and must not keep the plugin from those that can.
			p.nanny.log.Warn("skipping Python plugin", "plugin", plugin.name, "error", err)
			return wire.OpaqueOf(map[string]any{"status": "OK"})
		}
		return wire.Opaque{}, err
	}

	// Record the plugin first: it may restart the worker, which installs missing plugins.
	p.mu.Lock()
	p.plugins = slices.DeleteFunc(p.plugins, func(other pythonPlugin) bool { return other.name == plugin.name })
	p.plugins = append(p.plugins, plugin)
	p.mu.Unlock()

	resp, err := p.install(ctx, process, plugin, starting)
	if err != nil && process.HasEnded() { // keep it from crashing the next process
		p.forget(plugin.name)
	}
	return resp, err
}

func (p *python) install(
	ctx context.Context, process *pythonProcess, plugin pythonPlugin, starting bool,
) (wire.Opaque, error) {
	m, err := wire.NewRequest("plugin_add", "name", plugin.name, "plugin", plugin.pickle)
	if err != nil {
		return wire.Opaque{}, fmt.Errorf("nanny: plugin %s: %w", plugin.name, err)
	}
	return p.callProcess(ctx, process, m, starting)
}

// call sends a request to the process and returns the response.
func (p *python) call(ctx context.Context, m wire.Msg) (wire.Opaque, error) {
	process, err := p.running(ctx)
	if err != nil {
		return wire.Opaque{}, err
	}
	return p.callProcess(ctx, process, m, false)
}

// anySize lifts the gRPC size limits for messages with uploaded files, which never leave
// this machine.
var anySize = []grpc.CallOption{grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)}

func (p *python) callProcess(
	ctx context.Context, process *pythonProcess, m wire.Msg, starting bool,
) (wire.Opaque, error) {
	op := m.Op()
	frames, err := wire.EncodeFrames(m)
	if err != nil {
		return wire.Opaque{}, fmt.Errorf("nanny: %s: %w", op, err)
	}

	resp, err := process.client.Call(ctx, &workerv1.CallRequest{
		Frames:   frames,
		Worker:   p.nanny.Worker(),
		Pid:      int64(p.nanny.Pid()),
		Starting: starting,
	}, anySize...)
	if err == nil {
		return wire.DecodeAnswer(resp.Frames, op, "the nanny's Python process")
	}
	if ctx.Err() != nil {
		return wire.Opaque{}, fmt.Errorf("nanny: %s: %w", op, context.Cause(ctx))
	}

	supervise.AwaitExit(ctx, process, exitDelay)
	if process.HasEnded() {
		err = fmt.Errorf("the nanny's Python process exited (%s)", process.Exit())
	}

	return wire.Opaque{}, fmt.Errorf("nanny: %s: %w", op, err)
}

// prepare returns the environment changes that plugins have made for the next worker process.
func (p *python) prepare(ctx context.Context) *workerv1.ChangesResponse {
	p.mu.Lock()
	needed := p.process != nil || len(p.plugins) > 0
	p.mu.Unlock()

	if !needed {
		return nil
	}

	var changes *workerv1.ChangesResponse
	process, err := p.running(ctx)
	if err == nil {
		callCtx, cancel := context.WithTimeout(ctx, changesTimeout)
		defer cancel()
		changes, err = process.client.Changes(callCtx, &workerv1.ChangesRequest{}, anySize...)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if err != nil {
		p.nanny.log.Error("failed to get changes from nanny plugins, starting worker with the previous ones",
			"error", err)
		return p.changes
	}

	p.changes = changes
	return changes
}

// close tears down the plugins and stops the process, waiting until ctx is done.
func (p *python) close(ctx context.Context) {
	p.mu.Lock()
	process := p.process
	p.mu.Unlock()

	if process == nil {
		return
	}

	supervise.StopProcess(ctx, process, "nanny is closing")
	process.Close()
}

// errNoPython is returned when Python code is sent to the nanny of a worker without the
// Python runtime.
var errNoPython = errors.New("this worker does not run Python tasks, so its nanny runs no Python code; " +
	"use a worker class and pool with the python runtime")

var errPythonRefused = errors.New("this nanny runs no Python code, " +
	"because the scheduler has programs.senders: nobody; " +
	"to allow it, start the worker with --runtimes=go,python")

package workerplugin

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/options"
)

const (
	// lossDelay is how long after a worker's failure a layer's exit can still explain it. The engine
	// sees the connection break before the process has been reaped.
	lossDelay = time.Second

	// lossSteps divides that wait, so that a pause of this process uses up only one step.
	lossSteps = 20

	// abortTimeout is how long an engine may outlive a layer. It still tears down the other classes.
	abortTimeout = time.Minute

	// layerStopTimeout limits the exit of a layer. Unless its engine crashed, it is already torn down.
	layerStopTimeout = 3 * time.Second

	// engineFailureCode is the exit code of an engine whose worker has failed. Other codes are its own crashes.
	engineFailureCode = 1
)

// Layers holds the processes of the classes that run beside a worker's engine. The engine stops
// the worker when it loses one, so Layers only has to kill those that freeze, and say what happened.
type Layers struct {
	FrozenAfter time.Duration // see supervise.WaitFrozen
	Logger      hclog.Logger

	layers    []layer
	stopWatch context.CancelFunc
	watchers  sync.WaitGroup

	loss atomic.Pointer[LayerError] // the first layer that exited
	lost chan struct{}              // closed once loss is set

	awaitedLoss sync.Once // by explainExit, which is called several times
}

type layer struct {
	*launch.Process
	name string
}

// A LayerError reports the failure of a worker that has layers.
type LayerError struct {
	Frozen bool // a layer was killed because it was suspended or hung

	text      string
	exit      *process.Exit // of the layer; nil if none has exited
	workerErr error
}

// Error says which layer has exited, or else repeats the engine's error.
func (e *LayerError) Error() string { return e.text }

// Unwrap returns the engine's error.
func (e *LayerError) Unwrap() error { return e.workerErr }

// Add asks a configured plugin to run as a layer, and returns the socket for the engine.
func (l *Layers) Add(ctx context.Context, name string, p *launch.Process) (socket string, err error) {
	ctx, cancel := supervise.WithIdleTimeout(ctx, launch.DefaultStartTimeout, p.Pid)
	defer cancel()

	response, err := workerv1.NewLayerClient(p.Conn()).Listen(ctx, &workerv1.ListenRequest{})
	if err == nil && response.Socket == "" { // the engine would skip the class
		err = fmt.Errorf("the response to Listen has no socket; fix the plugin, or remove its capability %q", pluginhandshake.CapabilityLayer)
	}
	if err != nil {
		return "", p.StartFailed(ctx, process.ReasonStart, err)
	}

	l.layers = append(l.layers, layer{Process: p, name: name})
	return response.Socket, nil
}

// Pids returns the IDs of the layers' processes.
func (l *Layers) Pids() (pids []int) {
	for _, p := range l.layers {
		pids = append(pids, p.Pid())
	}
	return pids
}

// StartWorker is like the function [StartWorker], but the returned instance also owns the layers.
func (l *Layers) StartWorker(ctx context.Context, engine *launch.Process, o worker.StartOptions) (supervise.Instance, error) {
	l.startWatching(ctx, engine)

	w, err := StartWorker(ctx, engine, o)
	switch {
	case err != nil:
		return nil, l.explainStart(ctx, err)
	case len(l.layers) == 0:
		return w, nil
	}
	return &layeredProcess{Process: w, layers: l}, nil
}

func (l *Layers) startWatching(ctx context.Context, engine *launch.Process) {
	l.lost = make(chan struct{})
	ctx, l.stopWatch = context.WithCancel(context.WithoutCancel(ctx))

	for _, p := range l.layers {
		l.watchers.Go(func() { l.watch(ctx, p, engine) })
	}
}

func (l *Layers) watch(ctx context.Context, p layer, engine *launch.Process) {
	frozen := supervise.WaitFrozen(ctx, p, l.FrozenAfter)
	if frozen != nil {
		l.Logger.Warn("killing the frozen process of a worker class", "class", p.name, "error", frozen)
		p.Kill()
	}

	select {
	case <-p.Done():
	case <-ctx.Done():
		return
	}

	loss := &LayerError{Frozen: frozen != nil, exit: new(p.Exit())}
	loss.text = fmt.Sprintf("the process of worker class %s exited (%s)", p.name, loss.exit)
	if frozen != nil {
		loss.text = fmt.Sprintf("%s: %v", options.FrozenLayer(p.name), frozen)
	}

	if !l.loss.CompareAndSwap(nil, loss) {
		return
	}
	close(l.lost)

	if !supervise.AwaitExit(ctx, engine, abortTimeout) && ctx.Err() == nil {
		l.Logger.Warn("killing worker that is still running without one of its classes", "error", loss)
		engine.Kill()
	}
}

// awaitLoss returns the exit of a layer that explains a failure, or nil.
func (l *Layers) awaitLoss(ctx context.Context) *LayerError {
	if len(l.layers) == 0 {
		return nil
	}

	for range lossSteps {
		select {
		case <-l.lost:
			return l.loss.Load()
		case <-ctx.Done():
			return l.loss.Load()
		case <-time.After(lossDelay / lossSteps):
		}
	}
	return l.loss.Load()
}

// killHung kills the layer that the engine's error names as frozen. It returns nil if there is none.
func (l *Layers) killHung(err error) *LayerError {
	for _, p := range l.layers {
		if !strings.Contains(err.Error(), options.FrozenLayer(p.name)) {
			continue
		}

		l.Logger.Warn("killing the frozen process of a worker class", "class", p.name, "error", err)
		p.Kill()

		hung := &LayerError{Frozen: true, text: err.Error()}
		if supervise.AwaitExit(context.Background(), p, layerStopTimeout) { // a write to a dead disk outlasts SIGKILL
			hung.exit = new(p.Exit())
		}
		return hung
	}
	return nil
}

func (l *Layers) explainStart(ctx context.Context, err error) error {
	loss := l.awaitLoss(ctx)
	if loss == nil {
		return err
	}
	return &process.StartError{Name: "worker", Reason: loss.exit.Reason(), Err: loss, Exit: loss.exit, Stderr: loss.exit.Stderr}
}

// explainExit returns the exit of a layer that failed, or else the engine's. The engine can exit, even
// with code 0, before it has told the supervisor why, and before the layer has been reaped.
func (l *Layers) explainExit(engine process.Exit) process.Exit {
	if engine.Code == engineFailureCode {
		l.awaitedLoss.Do(func() { _ = l.awaitLoss(context.Background()) })
	}

	if loss := l.loss.Load(); loss != nil && loss.exit.Code > 0 {
		return *loss.exit
	}
	return engine
}

// Close stops the layers. Their engine must have exited. It is safe to call more than once.
func (l *Layers) Close() {
	if l.stopWatch != nil {
		l.stopWatch()
	}
	l.watchers.Wait()

	ctx, cancel := context.WithTimeout(context.Background(), layerStopTimeout)
	defer cancel()

	var stopping sync.WaitGroup
	for _, p := range l.layers {
		stopping.Go(func() {
			if !p.HasEnded() {
				supervise.StopProcess(ctx, p, "worker has exited")
			}
			p.Close()
		})
	}
	stopping.Wait()
}

// layeredProcess presents an engine and its layers to the supervisor as one process.
type layeredProcess struct {
	*Process

	layers  *Layers
	failure atomic.Pointer[LayerError] // set by WorkErr
}

// WorkErr returns the worker's error, and explains it if a layer has exited.
func (p *layeredProcess) WorkErr() error {
	err := p.Process.WorkErr()
	if err == nil {
		return nil
	}

	failure := LayerError{text: err.Error()}
	if hung := p.layers.killHung(err); hung != nil {
		failure = *hung
	} else if loss := p.layers.awaitLoss(context.Background()); loss != nil {
		failure = *loss
	}

	failure.workerErr = err
	p.failure.Store(&failure)
	return &failure
}

// Exit returns the exit of the layer that made the worker fail, or else the engine's.
func (p *layeredProcess) Exit() process.Exit {
	if failure := p.failure.Load(); failure != nil && failure.exit != nil {
		return *failure.exit
	}
	return p.layers.explainExit(p.Process.Exit())
}

// Signal sends a signal to all processes, except that layers must outlive the engine's shutdown.
func (p *layeredProcess) Signal(sig os.Signal) {
	p.Process.Signal(sig)
	if sig == syscall.SIGTERM {
		return
	}

	for _, layer := range p.layers.layers {
		layer.Signal(sig)
	}
}

// Close kills the engine if it is still running, and then stops the layers.
func (p *layeredProcess) Close() {
	p.Process.Close()
	p.layers.Close()
}

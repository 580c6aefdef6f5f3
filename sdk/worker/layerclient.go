package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	osexec "os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
	"github.com/gdask/gdask/sdk/worker/internal/runtimetable"
)

// Limits for the requests to a layer whose callers have no context.
const (
	pauseTimeout          = 10 * time.Second
	programCommandTimeout = time.Hour // it may pull a container image
)

var errLayerClosed = errors.New("the worker has disconnected from the layer")

// layerFailure stops a worker when one of its layers dies.
type layerFailure struct {
	cancelStart context.CancelCauseFunc // interrupts a start that is in progress
	aborted     chan struct{}           // closed once the scheduler can no longer receive outcomes
	lost        atomic.Pointer[error]   // why the first layer died; set by fail

	// mu orders fail and started. Whichever runs second aborts the worker and closes aborted.
	mu     sync.Mutex
	worker *engine.Worker // nil until it has started
}

// fail records the death of a layer, and aborts the worker or its start.
func (f *layerFailure) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if !f.lost.CompareAndSwap(nil, &err) {
		return
	}

	f.cancelStart(err)
	if f.worker != nil {
		f.worker.Abort(err)
		close(f.aborted)
	}
}

// started records the end of the start, after which w is nil if it failed. It returns the
// error of a layer that died in the meantime.
func (f *layerFailure) started(w *engine.Worker) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.worker = w
	lost := f.lost.Load()
	if lost == nil {
		return nil
	}

	if w != nil {
		w.Abort(*lost)
	}
	close(f.aborted)
	return *lost
}

// wait returns nil if all layers are alive. Otherwise it waits until a task's error can no
// longer be mistaken for its own failure.
func (f *layerFailure) wait() error {
	lost := f.lost.Load()
	if lost == nil {
		return nil
	}

	<-f.aborted
	return *lost
}

// A layerClient is the engine's end of the connection to a layer.
type layerClient struct {
	name      string         // of the layer's class
	described []string       // the runtimes in its description
	conn      *layer.Conn    // read by serve
	closing   atomic.Bool    // set by teardown and close: the layer may now exit
	serving   sync.WaitGroup // the reader, and requests that belong to no task

	stopWatching func()       // set by startWatching; returns once no further ping can be sent
	wrapping     atomic.Int64 // "program_command" requests in progress

	welcome sync.Once                     // the first task sends the welcome message
	worker  atomic.Pointer[engine.Worker] // set by the first task

	mu     sync.Mutex            // guards the fields below
	calls  map[uint64]*layerCall // in progress, by ID
	lastID uint64                // the latest that begin assigned
}

// addLayer connects to a layer and sets it up. others identifies the rest of the worker's list.
// original holds this process's variables from before the first class's setup.
func (s *stack) addLayer(ctx context.Context, l Layer, others []string, original variables) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", l.Socket)
	if err != nil {
		return fmt.Errorf("worker class %s: connect to its process: %w", l.Name, err)
	}

	c := &layerClient{name: l.Name, described: l.Runtimes, conn: layer.NewConn(conn), calls: map[uint64]*layerCall{}}
	c.stopWatching = func() {}
	c.serving.Go(func() { c.serve(&s.failure) }) //nolint:contextcheck // it outlives the start

	m, err := c.setUp(ctx, s.commands, original)
	if err != nil {
		c.close()
		return wrapClassError(l.Name, "setup", err)
	}

	if l.FrozenAfter > 0 {
		c.startWatching(ctx, l, &s.failure)
	}

	m.others = others
	s.add(m)
	return nil
}

// serve reads the layer's messages until the connection closes. Unless that was expected, it stops the worker.
func (c *layerClient) serve(failure *layerFailure) {
	err := c.conn.Serve(c.handle)
	if c.closing.Load() {
		c.conn.Close(errLayerClosed)
		return
	}

	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) {
		err = fmt.Errorf("the process of worker class %s exited", c.name)
	} else {
		err = fmt.Errorf("worker class %s violated the layer protocol: %w", c.name, err)
	}

	failure.fail(err) // first, so that the tasks that are waiting do not fail
	c.conn.Close(err)
}

func (c *layerClient) close() {
	c.closing.Store(true)
	c.conn.Close(errLayerClosed)
	c.serving.Wait()
}

// setUp runs the layer's setup, and copies its changes to the environment variables into this process.
func (c *layerClient) setUp(ctx context.Context, commands *commands, original variables) (*middleware, error) {
	info := InfoFrom(ctx)
	setup := &layer.Setup{Name: info.Name, Pool: info.Pool, Index: info.Index, Threads: info.Threads}
	setup.Environment = parseVariables(process.FullEnvironment(process.WithDefaults(os.Environ(), info.Environment), nil))
	setup.Set, setup.Unset = original.changes()

	reply, err := c.conn.Call(ctx, &layer.Message{Op: layer.OpSetup, Setup: setup})
	if err != nil {
		return nil, err
	}

	ready := reply.Ready
	if ready == nil {
		return nil, errors.New(`the reply has no field "ready"`)
	}
	if err := applyChanges(ready.Set, ready.Unset); err != nil {
		return nil, fmt.Errorf("environment variables: %w", err)
	}
	for _, name := range ready.Unset { // the engine would add the user's value back
		delete(info.Environment, name)
	}
	return c.middleware(ready, commands)
}

// middleware returns the middleware that forwards to the layer what it asked for.
func (c *layerClient) middleware(ready *layer.Ready, commands *commands) (*middleware, error) {
	m := &middleware{
		name:      c.name,
		isLayer:   true,
		defines:   ready.Calls,
		resources: ready.Resources,
		filter:    TaskFilter{Runtimes: ready.OnlyRuntimes, Prefixes: ready.OnlyPrefixes},
		oneCall:   ready.OneCallPerThread,

		startsFirst: ready.StartProgramsFirst,
		teardown:    c.teardown,
	}

	switch ready.Interest {
	case layer.InterestSetup:
	case layer.InterestObserve:
		m.observe = c.observe
	case layer.InterestWrap:
		m.execute = func(ctx context.Context, t Task) (Result, error) { return c.callLayer(ctx, layer.OpExecute, t) }
	default:
		return nil, fmt.Errorf("unknown interest %q; expected setup, observe or wrap", ready.Interest)
	}

	for _, op := range ready.Requests {
		switch op {
		case layer.OpProgramCommand:
			m.programCommand = c.programCommand
		case layer.OpMetrics:
			m.metrics = c.metrics
		case layer.OpPage:
			m.page = c.page
		case layer.OpPause:
			m.pause = c.pause
		default: // the class may depend on it
			return nil, fmt.Errorf("it handles the request %q, which this engine never sends; update gdask", op)
		}
	}

	m.runtimes = c.runtimes(ready, commands, m.programCommand != nil)
	return m, nil
}

// runtimes returns the runtimes that the layer allows or defines. isolates says whether it wraps program hosts.
func (c *layerClient) runtimes(ready *layer.Ready, commands *commands, isolates bool) exec.Runtimes {
	names := ready.Runtimes
	if len(names) == 0 {
		names = c.described
	}
	if len(names) == 0 {
		names = runtimetable.Default(isolates)
	}

	interpretsCommands := len(ready.Runtimes) > 0 && ready.Schemas[command.Runtime] == ""
	table := newRuntimes(slices.Concat(names, ready.Calls), commands, interpretsCommands)
	for i := range table {
		runtime := &table[i]
		isCalled := slices.Contains(ready.Calls, runtime.Name)
		if isCalled {
			*runtime = exec.Runtime{Name: runtime.Name, Call: c.call}
		}
		if !isCalled && slices.Contains(runtimetable.Default(false), runtime.Name) {
			continue
		}

		runtime.Program = ready.Program
		if schema := ready.Schemas[runtime.Name]; schema != "" {
			runtime.Schema = json.RawMessage(schema)
		}
	}
	return table
}

// call runs the function of a runtime that the layer defines.
func (c *layerClient) call(ctx context.Context, run *exec.Run) (any, error) {
	t := Task{run: run}.with(exec.AssignedFrom(ctx))
	r, err := c.callLayer(ctx, layer.OpCall, t)

	value := r.forEngine()
	if restored, ok := value.(*exec.Result); ok {
		restored.Run = run
	}
	return value, err
}

// observe waits for the layer even if the task is cancelled, so that no run goes unrecorded.
func (c *layerClient) observe(o Outcome) error {
	_, err := c.conn.Call(context.Background(), &layer.Message{
		Op:      layer.OpObserve,
		Task:    describeTask(o),
		Seconds: o.Duration.Seconds(),
		Error:   layer.NewError(o.Err),
	})
	return err
}

func (c *layerClient) programCommand(cmd *osexec.Cmd) error {
	ctx, cancel := context.WithTimeout(context.Background(), programCommandTimeout)
	defer cancel()

	c.wrapping.Add(1)
	defer c.wrapping.Add(-1)

	sent := &layer.Command{Path: cmd.Path, Args: cmd.Args, Env: cmd.Env, Dir: cmd.Dir}
	reply, err := c.conn.Call(ctx, &layer.Message{Op: layer.OpProgramCommand, Command: sent})
	if err != nil {
		return err
	}

	changed := reply.Command
	if changed == nil || changed.Path == "" || len(changed.Args) == 0 {
		return fmt.Errorf(`the reply of class %s has no "command" with a path and arguments`, c.name)
	}

	cmd.Path = changed.Path
	cmd.Args = changed.Args
	cmd.Env = changed.Env
	return nil
}

func (c *layerClient) metrics(ctx context.Context) []Metric {
	reply, err := c.conn.Call(ctx, &layer.Message{Op: layer.OpMetrics})
	if err != nil {
		return nil // as for a class in this process that hangs or panics
	}

	metrics := make([]Metric, len(reply.Metrics))
	for i, m := range reply.Metrics {
		metrics[i] = Metric{Name: m.Name, Help: m.Help, Value: float64(m.Value), Labels: m.Labels}
	}
	return metrics
}

func (c *layerClient) page(ctx context.Context) (string, error) {
	reply, err := c.conn.Call(ctx, &layer.Message{Op: layer.OpPage})
	if err != nil {
		return "", err
	}
	return reply.Text, nil
}

func (c *layerClient) pause(paused bool) {
	ctx, cancel := context.WithTimeout(context.Background(), pauseTimeout)
	defer cancel()
	_, _ = c.conn.Call(ctx, &layer.Message{Op: layer.OpPause, Paused: paused}) // the layer logs its own errors
}

func (c *layerClient) teardown(ctx context.Context) error {
	defer c.close()

	c.stopWatching()
	c.closing.Store(true)
	if c.conn.Err() != nil { // the worker's error already says so
		return nil
	}

	_, err := c.conn.Call(ctx, &layer.Message{Op: layer.OpTeardown})
	return err
}

// describeTask returns the fields of o that identify its task.
func describeTask(o Outcome) *layer.Task {
	t := &layer.Task{
		Key:         o.Key,
		Prefix:      o.Prefix,
		Runtime:     o.Runtime,
		Client:      o.Client,
		Attempt:     o.Attempt,
		Annotations: layer.NewValue(o.Annotations),
	}

	if o.Batch != (Batch{}) {
		t.Batch = new(layer.Batch(o.Batch))
	}
	return t
}

package worker

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/engine"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
	"github.com/gdask/gdask/sdk/worker/internal/values"
)

// layerCall is the engine's side of one task in a layer. The two alternate: the layer
// responds to "execute" and to each "ran" with either "run" or "return".
type layerCall struct {
	// These are set before the first message is sent.
	client *layerClient
	id     uint64          // names the call in all of its messages
	ctx    context.Context // the task's
	task   Task
	mayRun bool           // the layer wraps the task; otherwise it provides the function, and may not send "run"
	steps  chan layerStep // from the connection's reader to the task's goroutine

	requests sync.WaitGroup // the layer's requests about the task that are being served

	interrupt context.CancelFunc // of the latest run; used only by the connection's reader

	mu   sync.Mutex    // guards runs
	runs []finishedRun // the layer refers to them by position, starting at 1
}

// A layerStep is a "run" message with the context for that run, or a "return" message.
type layerStep struct {
	*layer.Message
	ctx    context.Context
	cancel context.CancelFunc // nil if ctx is the task's
}

// finishedRun is the outcome of one call to Task.Run.
type finishedRun struct {
	result Result
	err    error
}

// callLayer passes a task to the layer, with the operation "execute" or "call", and runs it
// whenever the layer asks. Like Execute in this process, the layer decides when a cancelled task returns.
func (c *layerClient) callLayer(ctx context.Context, op string, t Task) (Result, error) {
	c.welcome.Do(func() { c.sendWelcome(t.run) })

	call := &layerCall{client: c, ctx: ctx, task: t, mayRun: op == layer.OpExecute, steps: make(chan layerStep, 2)}
	c.begin(call)

	returned := false
	defer func() { c.end(call, returned) }()

	c.conn.Send(call.firstMessage(op))
	stop := context.AfterFunc(ctx, func() {
		c.conn.Send(&layer.Message{Op: layer.OpCancel, ID: call.id, Cancelled: cancellationOf(ctx)})
	})
	defer stop()

	for {
		select {
		case step := <-call.steps:
			if step.Op == layer.OpReturn {
				returned = true
				return call.resultOf(step.Message)
			}
			call.run(step)
		case <-c.conn.Done():
			return Result{}, c.conn.Err()
		}
	}
}

// sendWelcome describes the worker to the layer, before its first task.
func (c *layerClient) sendWelcome(run *exec.Run) {
	w := run.Worker().(*engine.Worker)
	c.worker.Store(w)

	body, _ := wire.BodyOpaque(new(w.Welcome())) // it has no field that could fail
	c.conn.Send(&layer.Message{Op: layer.OpWelcome, Value: layer.NewValue(body)})
}

// begin gives a call its ID, so that the layer's messages can reach it.
func (c *layerClient) begin(call *layerCall) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.lastID++
	call.id = c.lastID
	c.calls[call.id] = call
}

// end waits for the layer's requests about the task, which is valid only until it returns.
func (c *layerClient) end(call *layerCall, returned bool) {
	c.mu.Lock()
	delete(c.calls, call.id)
	c.mu.Unlock()

	if !returned { // the layer is still waiting for the run, unless it has died
		c.conn.Send(&layer.Message{Op: layer.OpRan, ID: call.id, Cancelled: layer.Cancelled, Error: layer.NewError(exec.ErrGoexit)})
	}
	call.requests.Wait()
}

// handle handles a message from the layer without blocking.
func (c *layerClient) handle(m *layer.Message) error {
	switch {
	case m.Op == layer.OpWorker && m.Request == 0: // log lines must keep their order
		c.serveWorkerRequest(m)
		return nil
	case m.Op == layer.OpWorker:
		c.serving.Go(func() { c.serveWorkerRequest(m) })
		return nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	call := c.calls[m.ID]
	switch {
	case m.Request != 0 && call == nil:
		c.conn.Reply(m, nil, errors.New("worker: the task is valid only until Execute returns"))
	case m.Request != 0:
		// This starts under c.mu. Otherwise end could remove the call and finish waiting first, and the request would
		// use a task that has returned.
		call.requests.Go(func() {
			reply, err := call.serve(m)
			c.conn.Reply(m, reply, err)
		})
	case m.Op != layer.OpRun && m.Op != layer.OpReturn && m.Op != layer.OpInterrupt:
		return fmt.Errorf(`it sent %q without "request"; expected run, interrupt or return`, m.Op)
	case m.ID == 0 || m.ID > c.lastID:
		return fmt.Errorf(`it sent %q with "id" %d, which belongs to no task`, m.Op, m.ID)
	case call != nil:
		return call.receive(m)
	}
	return nil
}

// serveWorkerRequest handles a request that concerns the worker instead of a task.
func (c *layerClient) serveWorkerRequest(m *layer.Message) {
	var body wire.Opaque
	err := errors.New("worker: no task has reached the layer yet")
	if w := c.worker.Load(); w != nil {
		body, err = w.HandleLayerRequest(m.Text, m.Value.Opaque())
	}

	if m.Request != 0 {
		c.conn.Reply(m, &layer.Message{Value: layer.NewValue(body)}, err)
	}
}

// firstMessage returns the "execute" or "call" message that describes the task.
func (c *layerCall) firstMessage(op string) *layer.Message {
	m := &layer.Message{Op: op, ID: c.id, Task: describeTask(c.task.outcome(0, nil)), Timeout: timeoutOf(c.ctx)}
	m.Task.Priority = c.task.run.Priority()
	m.Task.Resources = c.task.run.Message().ResourceRestrictions
	m.Cancelled = cancellationOf(c.ctx)
	if c.task.assigned != nil {
		m.Assigned = *c.task.assigned
	}
	return m
}

// receive passes a step to the task's goroutine. It creates a run's context itself, since an
// interrupt may follow immediately.
func (c *layerCall) receive(m *layer.Message) error {
	if m.Op == layer.OpInterrupt {
		if c.interrupt != nil {
			c.interrupt()
		}
		return nil
	}

	if m.Op == layer.OpRun && !c.mayRun {
		return fmt.Errorf(`it responded to "call" with "run" for task %s`, c.task)
	}

	step := layerStep{Message: m, ctx: c.ctx}
	switch {
	case m.Op == layer.OpReturn:
	case m.Timeout > 0:
		step.ctx, step.cancel = context.WithTimeout(c.ctx, durationOf(m.Timeout))
	case m.Interruptible:
		step.ctx, step.cancel = context.WithCancel(c.ctx)
	}
	c.interrupt = step.cancel

	select {
	case c.steps <- step:
		return nil
	default:
		return fmt.Errorf(`it sent %q for task %s without waiting for "ran"`, m.Op, c.task)
	}
}

// run runs the task through the inner classes, and reports the outcome to the layer.
func (c *layerCall) run(step layerStep) {
	if step.cancel != nil {
		defer step.cancel()
	}

	var run finishedRun
	ran := &layer.Message{Op: layer.OpRan, ID: c.id}
	run.result, run.err = c.invoke(step, ran)

	c.mu.Lock()
	c.runs = append(c.runs, run)
	ran.Run = len(c.runs)
	c.mu.Unlock()

	// A cancelled function may return a partial result, and the "cancel" message may be late.
	ran.Cancelled = cancellationOf(c.ctx)
	ran.Error = layer.NewError(run.err)
	c.client.conn.Send(ran)
}

// invoke calls Task.Run, and describes its result in ran.
func (c *layerCall) invoke(step layerStep, ran *layer.Message) (r Result, err error) {
	defer recoverInto(&err) // the layer is waiting

	t := c.task.with(step.Assigned)
	if step.WatchSecede {
		t = t.OnSecede(c.seceded, c.rejoined)
	}

	if r, err = t.Run(step.ctx); err == nil {
		ran.Type, ran.Nbytes = r.describe(t.run.Message().Actor)
	}
	return r, err
}

func (c *layerCall) seceded() { c.client.conn.Send(&layer.Message{Op: layer.OpSeceded, ID: c.id}) }

// rejoined waits for the layer even if the task is cancelled, so that both agree on what it holds.
func (c *layerCall) rejoined() error {
	_, err := c.client.conn.Call(context.Background(), &layer.Message{Op: layer.OpRejoined, ID: c.id})
	return err
}

// finished returns the run with the given number.
func (c *layerCall) finished(number int) (finishedRun, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if number < 1 || number > len(c.runs) {
		return finishedRun{}, fmt.Errorf("worker class %s referred to run %d of task %s, which has had %d",
			c.client.name, number, c.task, len(c.runs))
	}
	return c.runs[number-1], nil
}

// resultOf returns the outcome that a "return" message describes.
func (c *layerCall) resultOf(m *layer.Message) (Result, error) {
	var run finishedRun
	var err error
	if m.Run != 0 {
		if run, err = c.finished(m.Run); err != nil {
			return Result{}, err
		}
	}

	switch {
	case m.Error != nil:
		return Result{}, m.Error.Decode(run.err)
	case m.Data != nil:
		err := run.result.UnmarshalBinary(m.Data)
		return run.result, err
	case m.Value != nil && len(m.Value.Data) == 0:
		return Result{}, fmt.Errorf(`worker class %s returned a "value" without "data" for task %s; send {"value": {"data": RESULT}}`,
			c.client.name, c.task)
	case m.Value != nil:
		value, err := task.DecodeValue(m.Value.Opaque(), nil)
		if err != nil {
			return Result{}, fmt.Errorf("worker class %s returned an invalid value for task %s: %w", c.client.name, c.task, err)
		}

		encoded, err := encodedResult(c.task.Runtime(), c.task.run, value)
		if restored, ok := encoded.(*exec.Result); ok {
			restored.Run = nil // like any value that the task's function did not compute
		}
		return resultOf(encoded), err
	}
	return run.result, run.err
}

// serve handles a request about the task.
func (c *layerCall) serve(m *layer.Message) (reply *layer.Message, err error) {
	defer recoverInto(&err)

	run := c.task.run
	reply = &layer.Message{}

	switch m.Op {
	case layer.OpFunction:
		reply.Text = run.Function()
	case layer.OpProgram:
		reply.Text = run.Program()
	case layer.OpPure:
		err = run.CheckPure()
	case layer.OpFingerprint:
		reply.Text, err = c.task.fingerprint()
		reply.CoversClasses = true
	case layer.OpSteps:
		reply.Steps, err = c.task.Steps()
	case layer.OpSpec:
		reply.Value, err = valueFor(run.Spec(), nil)
	case layer.OpArgs:
		reply.Value, err = c.args()
	case layer.OpInputs:
		reply.Inputs = c.inputs()
	case layer.OpMarshal:
		reply.Data, err = c.marshal(m.Run)
	case layer.OpStdout:
		_, err = c.task.Stdout().Write(m.Data)
	case layer.OpStderr:
		_, err = c.task.Stderr().Write(m.Data)
	case layer.OpSecede:
		run.Secede()
	case layer.OpRejoin:
		err = run.Rejoin(c.ctx)
	default:
		err = fmt.Errorf("worker: unknown request %q from class %s; update gdask", m.Op, c.client.name)
	}
	return reply, err
}

func (c *layerCall) args() (*layer.Value, error) {
	args, err := c.task.Args()
	if err != nil {
		return nil, err
	}
	return valueFor(task.EncodeValue(args))
}

// inputs encodes the task's inputs. Each has its own error, such as for exceeding the size limit of a message.
func (c *layerCall) inputs() []layer.Input {
	run := c.task.run
	inputs := make([]layer.Input, run.NumInputs())
	var size int64

	for i := range inputs {
		input := &inputs[i]
		input.Key = run.InputKey(i)

		err := run.EncodeInput(i, func(_ wire.Key, value any) error {
			return sharedmemory.CatchReadError(func() error {
				encoded, err := values.Export(value)
				if err != nil {
					return err
				}
				if err := layer.CheckSize(size + encoded.Nbytes()); err != nil {
					return err
				}

				size += encoded.Nbytes()
				input.Value = layer.NewValue(encoded).Clone() // here, where a fault in a spilled file is caught
				return nil
			})
		})
		input.Error = layer.NewError(err)
	}
	return inputs
}

// marshal encodes the result of the run with the given number.
func (c *layerCall) marshal(number int) ([]byte, error) {
	run, err := c.finished(number)
	if err != nil {
		return nil, err
	}
	if run.err != nil {
		return nil, fmt.Errorf("run %d has no result, because it failed: %w", number, run.err)
	}

	data, err := exec.SaveResult(run.result.forEngine())
	if err != nil {
		return nil, err
	}
	return data, layer.CheckSize(int64(len(data)))
}

func valueFor(o wire.Opaque, err error) (*layer.Value, error) {
	if err != nil {
		return nil, err
	}
	return layer.NewValue(o), layer.CheckSize(o.Nbytes())
}

// cancellationOf returns the value of the field "cancelled" for ctx.
func cancellationOf(ctx context.Context) string {
	switch err := ctx.Err(); {
	case err == nil:
		return ""
	case errors.Is(err, context.DeadlineExceeded):
		return layer.TimedOut
	}
	return layer.Cancelled
}

// timeoutOf returns the value of the field "timeout" for ctx.
func timeoutOf(ctx context.Context) wire.Number {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return wire.Number(max(time.Until(deadline), time.Nanosecond).Seconds())
}

func durationOf(seconds wire.Number) time.Duration {
	return time.Duration(min(float64(seconds)*float64(time.Second), math.MaxInt64/2))
}

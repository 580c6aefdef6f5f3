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

// layerTurns is the engine's side of one task in a layer. The two take turns: the layer
// responds to "execute" and to each "ran" with either "run" or "return".
type layerTurns struct {
	client   *layerClient
	id       uint64
	ctx      context.Context
	task     Task
	mayRun   bool
	steps    chan layerStep
	requests sync.WaitGroup

	interrupt context.CancelFunc // of the latest run; used only by the connection's reader

	mu   sync.Mutex
	runs []finishedRun
}

// A layerStep is a "run" message with the context for that run, or a "return" message.
type layerStep struct {
	*layer.Message
	ctx    context.Context
	cancel context.CancelFunc // nil if ctx is the task's
}

type finishedRun struct {
	result Result
	err    error
}

// takeTurns passes a task to the layer, with the operation "execute" or "call", and runs it
// whenever the layer asks. Like Execute in this process, the layer decides when a cancelled task returns.
func (c *layerClient) takeTurns(ctx context.Context, op string, t Task) (Result, error) {
	c.welcome.Do(func() { c.sendWelcome(t.run) })

	turns := &layerTurns{client: c, ctx: ctx, task: t, mayRun: op == layer.OpExecute, steps: make(chan layerStep, 2)}
	c.begin(turns)

	returned := false
	defer func() { c.end(turns, returned) }()

	c.conn.Send(turns.firstMessage(op))
	stop := context.AfterFunc(ctx, func() {
		c.conn.Send(&layer.Message{Op: layer.OpCancel, ID: turns.id, Cancelled: cancellationOf(ctx)})
	})
	defer stop()

	for {
		select {
		case step := <-turns.steps:
			if step.Op == layer.OpReturn {
				returned = true
				return turns.resultOf(step.Message)
			}
			turns.run(step)
		case <-c.conn.Done():
			return Result{}, c.conn.Err()
		}
	}
}

func (c *layerClient) sendWelcome(run *exec.Run) {
	w := run.Worker().(*engine.Worker)
	c.worker.Store(w)

	body, _ := wire.BodyOpaque(new(w.Welcome())) // it has no field that could fail
	c.conn.Send(&layer.Message{Op: layer.OpWelcome, Value: layer.NewValue(body)})
}

func (c *layerClient) begin(turns *layerTurns) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.lastID++
	turns.id = c.lastID
	c.turns[turns.id] = turns
}

// end waits for the layer's requests about the task, which is valid only until it returns.
func (c *layerClient) end(turns *layerTurns, returned bool) {
	c.mu.Lock()
	delete(c.turns, turns.id)
	c.mu.Unlock()

	if !returned { // the layer is still waiting for the run, unless it has died
		c.conn.Send(&layer.Message{Op: layer.OpRan, ID: turns.id, Cancelled: layer.Cancelled, Error: layer.NewError(exec.ErrGoexit)})
	}
	turns.requests.Wait()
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

	turns := c.turns[m.ID]
	switch {
	case m.Request != 0 && turns == nil:
		c.conn.Reply(m, nil, errors.New("worker: the task is valid only until Execute returns"))
	case m.Request != 0:
		turns.requests.Go(func() {
			reply, err := turns.serve(m)
			c.conn.Reply(m, reply, err)
		})
	case m.Op != layer.OpRun && m.Op != layer.OpReturn && m.Op != layer.OpInterrupt:
		return fmt.Errorf(`it sent %q without "request"; expected run, interrupt or return`, m.Op)
	case m.ID == 0 || m.ID > c.lastID:
		return fmt.Errorf(`it sent %q with "id" %d, which belongs to no task`, m.Op, m.ID)
	case turns != nil:
		return turns.receive(m)
	}
	return nil
}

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

func (s *layerTurns) firstMessage(op string) *layer.Message {
	m := &layer.Message{Op: op, ID: s.id, Task: describeTask(s.task.outcome(0, nil)), Timeout: timeoutOf(s.ctx)}
	m.Task.Priority = s.task.run.Priority()
	m.Cancelled = cancellationOf(s.ctx)
	if s.task.assigned != nil {
		m.Assigned = *s.task.assigned
	}
	return m
}

// receive passes a step to the task's goroutine. It creates a run's context itself, since an
// interrupt may follow immediately.
func (s *layerTurns) receive(m *layer.Message) error {
	if m.Op == layer.OpInterrupt {
		if s.interrupt != nil {
			s.interrupt()
		}
		return nil
	}

	if m.Op == layer.OpRun && !s.mayRun {
		return fmt.Errorf(`it responded to "call" with "run" for task %s`, s.task)
	}

	step := layerStep{Message: m, ctx: s.ctx}
	switch {
	case m.Op == layer.OpReturn:
	case m.Timeout > 0:
		step.ctx, step.cancel = context.WithTimeout(s.ctx, durationOf(m.Timeout))
	case m.Interruptible:
		step.ctx, step.cancel = context.WithCancel(s.ctx)
	}
	s.interrupt = step.cancel

	select {
	case s.steps <- step:
		return nil
	default:
		return fmt.Errorf(`it sent %q for task %s without waiting for "ran"`, m.Op, s.task)
	}
}

// run runs the task through the inner classes, and reports the outcome to the layer.
func (s *layerTurns) run(step layerStep) {
	if step.cancel != nil {
		defer step.cancel()
	}

	var run finishedRun
	ran := &layer.Message{Op: layer.OpRan, ID: s.id}
	run.result, run.err = s.invoke(step, ran)

	s.mu.Lock()
	s.runs = append(s.runs, run)
	ran.Run = len(s.runs)
	s.mu.Unlock()

	// A cancelled function may return a partial result, and the "cancel" message may be late.
	ran.Cancelled = cancellationOf(s.ctx)
	ran.Error = layer.NewError(run.err)
	s.client.conn.Send(ran)
}

// invoke calls Task.Run, and describes its result in ran.
func (s *layerTurns) invoke(step layerStep, ran *layer.Message) (r Result, err error) {
	defer recoverInto(&err) // the layer is waiting

	t := s.task.with(step.Assigned)
	if step.WatchSecede {
		t = t.OnSecede(s.seceded, s.rejoined)
	}

	if r, err = t.Run(step.ctx); err == nil {
		ran.Type, ran.Nbytes = r.describe()
	}
	return r, err
}

func (s *layerTurns) seceded() { s.client.conn.Send(&layer.Message{Op: layer.OpSeceded, ID: s.id}) }

// rejoined waits for the layer even if the task is cancelled, so that both agree on what it holds.
func (s *layerTurns) rejoined() error {
	_, err := s.client.conn.Call(context.Background(), &layer.Message{Op: layer.OpRejoined, ID: s.id})
	return err
}

// finished returns the run with the given number.
func (s *layerTurns) finished(number int) (finishedRun, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if number < 1 || number > len(s.runs) {
		return finishedRun{}, fmt.Errorf("worker class %s referred to run %d of task %s, which has had %d",
			s.client.name, number, s.task, len(s.runs))
	}
	return s.runs[number-1], nil
}

// resultOf returns the outcome that a "return" message describes.
func (s *layerTurns) resultOf(m *layer.Message) (Result, error) {
	var run finishedRun
	var err error
	if m.Run != 0 {
		if run, err = s.finished(m.Run); err != nil {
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
			s.client.name, s.task)
	case m.Value != nil:
		value, err := task.DecodeValue(m.Value.Opaque(), nil)
		if err != nil {
			return Result{}, fmt.Errorf("worker class %s returned an invalid value for task %s: %w", s.client.name, s.task, err)
		}

		encoded, err := encodedResult(s.task.Runtime(), s.task.run, value)
		if restored, ok := encoded.(*exec.Result); ok {
			restored.Run = nil // like any value that the task's function did not compute
		}
		return resultOf(encoded), err
	}
	return run.result, run.err
}

// serve handles a request about the task.
func (s *layerTurns) serve(m *layer.Message) (reply *layer.Message, err error) {
	defer recoverInto(&err)

	run := s.task.run
	reply = &layer.Message{}

	switch m.Op {
	case layer.OpFunction:
		reply.Text = run.Function()
	case layer.OpProgram:
		reply.Text = run.Program()
	case layer.OpPure:
		err = run.CheckPure()
	case layer.OpFingerprint:
		reply.Text, err = run.Fingerprint()
	case layer.OpSpec:
		reply.Value, err = valueFor(run.Spec(), nil)
	case layer.OpArgs:
		reply.Value, err = s.args()
	case layer.OpInputs:
		reply.Inputs = s.inputs()
	case layer.OpMarshal:
		reply.Data, err = s.marshal(m.Run)
	case layer.OpStdout:
		_, err = s.task.Stdout().Write(m.Data)
	case layer.OpStderr:
		_, err = s.task.Stderr().Write(m.Data)
	case layer.OpSecede:
		run.Secede()
	case layer.OpRejoin:
		err = run.Rejoin(s.ctx)
	default:
		err = fmt.Errorf("worker: unknown request %q from class %s; update gdask", m.Op, s.client.name)
	}
	return reply, err
}

func (s *layerTurns) args() (*layer.Value, error) {
	args, err := s.task.Args()
	if err != nil {
		return nil, err
	}
	return valueFor(task.EncodeValue(args))
}

func (s *layerTurns) inputs() []layer.Input {
	run := s.task.run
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

func (s *layerTurns) marshal(number int) ([]byte, error) {
	run, err := s.finished(number)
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

package worker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	osexec "os/exec"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/programhost"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
	"github.com/gdask/gdask/sdk/worker/internal/layer"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/child"
	"github.com/gdask/gdask/sdk/worker/internal/programhost/parent"
	"github.com/gdask/gdask/sdk/worker/internal/runtimetable"
)

var errEngineGone = fmt.Errorf("%w: the worker has exited", context.Canceled)

// A layerServer runs a class for an engine in another process.
type layerServer struct {
	class *Class
	conn  *layer.Conn
	ctx   context.Context // cancelled when the engine disconnects
	wg    sync.WaitGroup
	idle  chan *layerTask // hands tasks to idle goroutines, whose stacks have already grown

	// The engine sends no other message until setup has replied.
	setUpDone chan struct{}
	logger    hclog.Logger
	stack     *stack
	runtimes  exec.Runtimes
	teardown  func() error // has an effect only once

	// The first task sets these.
	worker   *child.Worker
	executor *exec.Executor

	mu    sync.Mutex
	tasks map[uint64]*layerTask
}

// serveLayer runs the class as a layer for the engine at the other end of conn, until that
// disconnects or ctx is done. It closes conn.
func (c *Class) serveLayer(ctx context.Context, conn net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s := &layerServer{
		class:     c,
		conn:      layer.NewConn(conn),
		ctx:       ctx,
		idle:      make(chan *layerTask),
		setUpDone: make(chan struct{}),
		teardown:  func() error { return nil },
		tasks:     map[uint64]*layerTask{},
	}

	stop := context.AfterFunc(ctx, func() { s.conn.Close(errEngineGone) })
	defer stop()

	err := s.conn.Serve(s.handle)
	if errors.Is(err, io.EOF) || ctx.Err() != nil {
		err = nil
	}

	cancel()
	s.conn.Close(errEngineGone)
	return errors.Join(err, s.close())
}

// close cancels the tasks, and tears the class down unless the engine has done so.
func (s *layerServer) close() error {
	s.mu.Lock()
	for _, t := range s.tasks {
		t.run.Cancel(context.Canceled)
	}
	s.mu.Unlock()

	s.wg.Wait()
	if s.worker != nil {
		<-s.executor.Close(context.Canceled)
		_ = s.worker.Close() // its peers may be gone too
	}
	return s.teardown()
}

// handle handles a message from the engine. Only observers block it.
func (s *layerServer) handle(m *layer.Message) error {
	if m.Op == layer.OpSetup {
		s.wg.Go(func() { s.reply(m, s.setUp) })
		return nil
	}
	<-s.setUpDone

	switch m.Op {
	case layer.OpWelcome:
		return s.welcome(m)
	case layer.OpExecute, layer.OpCall:
		s.start(m)
	case layer.OpRan, layer.OpCancel, layer.OpSeceded, layer.OpRejoined:
		s.deliver(m)
	case layer.OpPing:
		s.conn.Reply(m, nil, nil)
	case layer.OpObserve:
		s.conn.Reply(m, nil, s.observe(m))
	default:
		if m.Request != 0 { // a later engine may send notifications that are safe to ignore
			s.wg.Go(func() { s.reply(m, s.serve) })
		}
	}
	return nil
}

func (s *layerServer) reply(request *layer.Message, serve func(*layer.Message) (*layer.Message, error)) {
	var reply *layer.Message
	err := exec.ErrGoexit
	defer func() { s.conn.Reply(request, reply, err) }()
	defer recoverInto(&err)

	reply, err = serve(request)
}

func (s *layerServer) setUp(m *layer.Message) (*layer.Message, error) {
	defer close(s.setUpDone)

	if err := applyChanges(m.Setup.Set, m.Setup.Unset); err != nil {
		return nil, err
	}

	ctx := WithInfo(s.ctx, Info{
		Name:        m.Setup.Name,
		Pool:        m.Setup.Pool,
		Index:       m.Setup.Index,
		Threads:     m.Setup.Threads,
		Logger:      s.class.logger(),
		Environment: m.Setup.Environment,
	})

	s.logger = InfoFrom(ctx).Logger
	variables := currentVariables()
	inherited := readInheritedState()

	s.stack = newStack(nil)
	s.teardown = sync.OnceValue(s.stack.teardown)
	if err := s.stack.setUp(ctx, s.class, nil); err != nil {
		return nil, err
	}

	if changed := inherited.firstChange(); changed != "" {
		return nil, fmt.Errorf("worker class %s: setup changed %s in its own process, which tasks do not inherit from a layer; "+
			"set plugins.worker.%[1]s.engine: own", s.class.Name(), changed)
	}

	ready, err := s.ready()
	if err != nil {
		return nil, err
	}

	ready.Set, ready.Unset = variables.changes()
	return &layer.Message{Ready: ready}, nil
}

// ready describes to the engine what the class needs and provides.
func (s *layerServer) ready() (*layer.Ready, error) {
	ready := &layer.Ready{Interest: layer.InterestSetup, OneCallPerThread: s.stack.oneCallPerThread()}
	ready.StartProgramsFirst = s.stack.startsProgramsFirst()

	active := s.stack.those((*middleware).seesTasks)
	switch {
	case s.stack.any(func(m *middleware) bool { return m.execute != nil }):
		ready.Interest = layer.InterestWrap
	case len(active) > 0:
		ready.Interest = layer.InterestObserve
	}
	if len(active) == 1 { // the classes of a chain apply their filters here
		ready.OnlyRuntimes = active[0].filter.Runtimes
		ready.OnlyPrefixes = active[0].filter.Prefixes
	}

	for op, isHandled := range map[string]bool{
		layer.OpProgramCommand: s.stack.commands.wrapper != nil,
		layer.OpMetrics:        s.stack.metricsFunc() != nil,
		layer.OpPage:           s.stack.pageFunc() != nil,
		layer.OpPause:          s.stack.any(func(m *middleware) bool { return m.pause != nil }),
	} {
		if isHandled {
			ready.Requests = append(ready.Requests, op)
		}
	}

	var err error
	if ready.Resources, err = s.stack.resources(nil); err != nil {
		return nil, err
	}
	if s.runtimes, err = combineRuntimes(s.stack.middlewares); err != nil {
		return nil, err
	}

	s.describeRuntimes(ready)
	return ready, nil
}

func (s *layerServer) describeRuntimes(ready *layer.Ready) {
	ready.Runtimes = s.runtimes.Names()
	ready.Schemas = map[string]string{}
	for name, schema := range s.runtimes.Schemas() {
		ready.Schemas[name] = string(schema)
	}

	for _, m := range s.stack.middlewares {
		ready.Calls = append(ready.Calls, m.defines...)
	}

	isOwn := func(name string) bool { return !slices.Contains(runtimetable.Default(false), name) }
	if slices.ContainsFunc(ready.Runtimes, isOwn) {
		ready.Program, _ = program.Self() // without it, its tasks count as the engine's
	}
}

// welcome prepares for tasks, whose contexts give access to the worker.
func (s *layerServer) welcome(m *layer.Message) error {
	var welcome programhost.Welcome
	if _, err := welcome.UnmarshalMsg(m.Value.Opaque().Raw); err != nil {
		return err
	}

	set, err := transports.Default()
	if err != nil {
		return err
	}
	if set, err = child.WithSecurityOf(&welcome, set); err != nil {
		return err
	}

	s.worker = child.NewWorker(child.Link{
		Transports: set,
		Request:    s.requestFromWorker,
		Go:         func(f func()) bool { return s.executor.Go(f) },
		Notify: func(op string, body wire.Opaque) {
			s.conn.Send(&layer.Message{Op: layer.OpWorker, Text: op, Value: layer.NewValue(body)})
		},
	}, &welcome)

	s.executor = exec.New(exec.Settings{Runtimes: s.runtimes, Worker: s.worker, Execute: s.execute})
	return nil
}

func (s *layerServer) requestFromWorker(timeout time.Duration, op string, body wire.Opaque) (wire.Opaque, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()

	reply, err := s.conn.Call(ctx, &layer.Message{Op: layer.OpWorker, Text: op, Value: layer.NewValue(body)})
	if err != nil {
		return wire.Opaque{}, err
	}
	return reply.Value.Opaque(), nil
}

// observe passes an outcome to the observers, innermost first.
func (s *layerServer) observe(request *layer.Message) error {
	t := request.Task
	o := Outcome{
		Key:         t.Key,
		Prefix:      t.Prefix,
		Runtime:     t.Runtime,
		Client:      t.Client,
		Attempt:     t.Attempt,
		Annotations: t.Annotations.Opaque(),
		Duration:    durationOf(wire.Number(request.Seconds)),
		Err:         request.Error.Decode(nil),
	}
	if t.Batch != nil {
		o.Batch = Batch(*t.Batch)
	}

	var errs []error
	for _, m := range slices.Backward(s.stack.middlewares) {
		if m.observe == nil || !m.filter.matches(t.Runtime, func() string { return t.Prefix }) {
			continue
		}
		if err := m.callObserve(o); err != nil {
			errs = append(errs, err)
			o.Err = errors.Join(o.Err, err)
		}
	}
	return errors.Join(errs...)
}

// serve handles the requests that concern no task.
func (s *layerServer) serve(m *layer.Message) (reply *layer.Message, err error) {
	reply = &layer.Message{}

	switch m.Op {
	case layer.OpProgramCommand:
		cmd := &osexec.Cmd{Path: m.Command.Path, Args: m.Command.Args, Env: m.Command.Env, Dir: m.Command.Dir}
		err = parent.CallProgramCommand(cmd, s.stack.programCommand)
		reply.Command = &layer.Command{Path: cmd.Path, Args: commandLine(cmd), Env: cmd.Env}
		if len(cmd.Args) > 0 {
			reply.Command.Args = cmd.Args
		}
	case layer.OpMetrics:
		reply.Metrics = s.metrics()
	case layer.OpPage:
		ctx, cancel := context.WithTimeout(s.ctx, pageTimeout)
		defer cancel()
		reply.Text, err = s.stack.pageFunc()(ctx)
	case layer.OpPause:
		s.stack.pause(m.Paused, s.logger)
	case layer.OpTeardown:
		if s.executor != nil { // wait for the goroutines of Scope.Go
			<-s.executor.Close(context.Canceled)
		}
		err = s.teardown()
	default:
		err = fmt.Errorf("unknown request %q; rebuild the class with the SDK of this gdask", m.Op)
	}
	return reply, err
}

// The limits that [Metrics] and [Page] document.
const (
	metricsTimeout = 5 * time.Second
	pageTimeout    = 3 * time.Second
)

func (s *layerServer) metrics() (metrics []layer.Metric) {
	ctx, cancel := context.WithTimeout(s.ctx, metricsTimeout)
	defer cancel()

	for _, m := range s.stack.metricsFunc()(ctx) {
		metrics = append(metrics, layer.Metric{Name: m.Name, Help: m.Help, Value: wire.Number(m.Value), Labels: m.Labels})
	}
	return metrics
}

package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/helper/acceptedwork"
	"github.com/gdask/gdask/sdk/helper/pluginprocess"
	"github.com/gdask/gdask/sdk/helper/process"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// schedulerKind is the plugin kind of the process that runs a [SubprocessCluster]'s
// scheduler. Startup, configuration, health checks and shutdown work as for plugins, but
// the process serves its own gRPC method.
const schedulerKind = "scheduler"

// The Run method runs a cluster and sends two messages: the scheduler's address once all
// workers are ready, and the error, if any, once the cluster has shut down. Both ends are
// the same program, so there is no .proto file.
const (
	schedulerService = "gdask.Scheduler"
	runMethod        = "Run"
)

// schedulerRequested reports whether this process was started by a SubprocessCluster.
func schedulerRequested() bool {
	kind, _, ok := sdk.ChildRequested()
	return ok && kind == schedulerKind
}

// serveScheduler serves until the parent requests shutdown or exits.
func serveScheduler() error {
	s := &schedulerProcess{free: make(chan struct{}, 1)}
	s.free <- struct{}{}
	s.shutdownCtx, s.shutdown = context.WithCancel(context.Background())

	return pluginprocess.Serve(pluginprocess.Service{
		Description: &pluginv1.DescribeResponse{Kind: schedulerKind, Name: schedulerKind},
		Config:      s,
		Register:    s.register,
		Stop:        s.stop,
	})
}

// schedulerProcess runs one cluster.
type schedulerProcess struct {
	logger      hclog.Logger
	shutdownCtx context.Context // cancelled when shutdown is requested
	shutdown    context.CancelFunc
	closed      atomic.Bool   // the request came from SubprocessCluster.Close
	free        chan struct{} // holds a token while no cluster runs; guards err
	err         error         // result of closing the cluster

	mu      sync.Mutex
	options LocalOptions
}

// Validate checks that config holds valid cluster options.
func (*schedulerProcess) Validate(config []byte) error {
	_, err := decodeOptions(config)
	return err
}

// Configure stores the cluster options.
func (s *schedulerProcess) Configure(config []byte) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.options, err = decodeOptions(config)
	return err
}

func (s *schedulerProcess) register(server *grpc.Server, l hclog.Logger) {
	s.logger = l
	run := func(_ any, out grpc.ServerStream) error { return s.run(out) }
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: schedulerService,
		HandlerType: (*any)(nil),
		Streams:     []grpc.StreamDesc{{StreamName: runMethod, Handler: run, ServerStreams: true, ClientStreams: true}},
	}, s)
}

// run runs the cluster until its scheduler stops, the parent exits, or shutdown is requested.
func (s *schedulerProcess) run(out grpc.ServerStream) error {
	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()
	defer context.AfterFunc(s.shutdownCtx, cancel)()

	select {
	case <-s.free:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { s.free <- struct{}{} }()

	s.mu.Lock()
	o := s.options
	s.mu.Unlock()

	o.Logger = s.logger

	c, err := LocalWithGroups(ctx, o, nil) // the parent has read gdask's configuration
	if err != nil {
		if s.shutdownCtx.Err() != nil {
			return status.Error(codes.Unavailable, "scheduler process is shutting down")
		}
		return status.Error(codes.FailedPrecondition, err.Error())
	}

	acceptedwork.Disown(c) // the parent waits for its work

	// Sending fails if the parent has exited, in which case the cluster stops immediately.
	if err := out.SendMsg(wrapperspb.String(c.SchedulerAddress())); err == nil {
		select {
		case <-c.Done():
		case <-ctx.Done():
		}
	}

	suspend := o.hasJournal() && !s.closed.Load()
	s.err = c.stop(suspend)

	text := ""
	if s.err != nil {
		text = s.err.Error()
	}
	return out.SendMsg(wrapperspb.String(text))
}

// stop shuts down the cluster, or aborts its startup, and waits for it to finish.
func (s *schedulerProcess) stop(ctx context.Context, reason string) error {
	s.closed.Store(reason == closeReason)
	s.shutdown()
	select {
	case <-s.free:
		return s.err
	case <-ctx.Done():
		return errors.Join(errors.New("timed out waiting for the cluster to shut down"), context.Cause(ctx))
	}
}

// runningScheduler is the parent's handle to a scheduler process whose cluster is
// running. It implements supervise.Instance.
type runningScheduler struct {
	*launch.Process
	address string
	cancel  context.CancelFunc // cancels the Run call
	called  chan struct{}      // closed when the Run call returns
	done    chan struct{}      // closed if the cluster shuts down before its process exits
	err     error              // shutdown error; set before done is closed
}

// runScheduler starts the cluster in a configured process and waits until it is ready.
// ctx applies only to startup.
func runScheduler(ctx context.Context, p *launch.Process) (*runningScheduler, error) {
	s := &runningScheduler{Process: p, called: make(chan struct{}), done: make(chan struct{})}
	callCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.cancel = cancel
	detach := context.AfterFunc(ctx, cancel)

	address := new(wrapperspb.StringValue)
	desc := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	call, err := p.Conn().NewStream(callCtx, desc, "/"+schedulerService+"/"+runMethod)
	if err == nil {
		err = call.RecvMsg(address)
	}
	if !detach() {
		err = context.Cause(ctx)
	}
	if err != nil {
		cancel()
		return nil, p.StartFailed(ctx, process.ReasonStart, err)
	}

	s.address = address.Value
	go s.waitForStop(call)
	return s, nil
}

// waitForStop waits for the second message. If the stream breaks, the process has exited or
// is unresponsive, and the supervisor detects that itself.
func (s *runningScheduler) waitForStop(call grpc.ClientStream) {
	defer close(s.called)

	problem := new(wrapperspb.StringValue)
	if err := call.RecvMsg(problem); err != nil {
		return
	}
	if problem.Value != "" {
		s.err = errors.New(problem.Value)
	}
	close(s.done)
}

// Address returns the scheduler's address.
func (s *runningScheduler) Address() string { return s.address }

// WorkDone returns a channel that is closed if the cluster shuts down before its process exits.
func (s *runningScheduler) WorkDone() <-chan struct{} { return s.done }

// WorkErr returns the cluster's error once WorkDone is closed, or nil after a requested
// shutdown.
func (s *runningScheduler) WorkErr() error { return s.err }

// Close kills the process group if it is still running and releases all resources. It is
// safe to call more than once.
func (s *runningScheduler) Close() {
	s.cancel()
	s.Process.Close()
	<-s.called
}

package suite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// plugin is a running plugin and its control connection.
type plugin struct {
	*process
	line         pluginhandshake.Line
	conn         *grpc.ClientConn
	pluginClient pluginv1.PluginClient
	workerClient workerv1.WorkerClient
	transport    *pluginsocket.Transport // set once a comm plugin is serving its socket
	engine       *engine                 // set once the plugin is a layer
}

// startPlugin starts the plugin and connects to it as a host would.
func (e *env) startPlugin(ctx context.Context) (*plugin, error) {
	p, err := e.connectPlugin(ctx)
	return p, needed(&e.progress.connected, err)
}

func (e *env) connectPlugin(ctx context.Context) (*plugin, error) {
	p, err := e.startPluginProcess()
	if err != nil {
		return nil, err
	}

	line, err := p.readHandshake(ctx)
	if err != nil {
		return nil, err
	}

	handshake, err := pluginhandshake.ParseLine(line)
	if err != nil {
		return nil, err
	}
	if err := checkLine(handshake, e.sockets()); err != nil {
		return nil, err
	}

	conn, err := dial(handshake, nil)
	if err != nil {
		return nil, err
	}
	e.addCleanup(conn.Close)

	if err := awaitReady(ctx, conn); err != nil {
		return nil, err
	}

	out := &plugin{
		process:      p,
		line:         handshake,
		conn:         conn,
		pluginClient: pluginv1.NewPluginClient(conn),
		workerClient: workerv1.NewWorkerClient(conn),
	}
	return out, e.drainOutput(ctx, conn)
}

// drainOutput consumes the output that go-plugin forwards to the host, so that a plugin
// that prints a lot does not block. Plugins without go-plugin's stdio service do not
// forward any.
func (e *env) drainOutput(ctx context.Context, conn *grpc.ClientConn) error {
	ctx, cancel := context.WithCancel(ctx)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/plugin.GRPCStdio/StreamStdio")
	if err != nil {
		cancel()
		return err
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		if stream.SendMsg(&emptypb.Empty{}) != nil || stream.CloseSend() != nil {
			return
		}
		for stream.RecvMsg(&emptypb.Empty{}) == nil { // unknown fields are discarded
		}
	}()

	e.addCleanup(func() error {
		cancel()
		<-done
		return nil
	})
	return nil
}

// startConfigured launches and configures the plugin.
func (e *env) startConfigured(ctx context.Context) (*plugin, error) {
	p, err := e.startPlugin(ctx)
	if err != nil {
		return nil, err
	}

	err = p.configure(ctx, e.program.Config)
	if err != nil && len(e.program.Config) == 0 && !e.progress.configured {
		err = fmt.Errorf("%w\nif the plugin requires a configuration, provide one: %s", err, configureHint)
	}

	if err == nil && e.progress.description == nil {
		d, _ := p.description(ctx) // the handshake cases report its error
		e.progress.description = &d
	}
	return p, needed(&e.progress.configured, err)
}

// configureHint explains how to pass a plugin configuration to the suite.
const configureHint = "use `gdask --config FILE plugin test NAME`, or set Program.Config in a Go test"

func (p *plugin) configure(ctx context.Context, config []byte) error {
	ctx, cancel := withTimeout(ctx, "Configure")
	defer cancel()

	request := &pluginv1.ConfigureRequest{ConfigJson: config, LogLevel: "info"}
	if _, err := p.pluginClient.Configure(ctx, request); err != nil {
		return fmt.Errorf("calling Configure: %w", err) // the configuration may hold secrets
	}
	return nil
}

// validate returns the errors that the plugin reports for a configuration.
func (p *plugin) validate(ctx context.Context, config []byte) ([]*pluginv1.FieldError, error) {
	ctx, cancel := withTimeout(ctx, "Validate")
	defer cancel()

	r, err := p.pluginClient.Validate(ctx, &pluginv1.ValidateRequest{ConfigJson: config})
	if err != nil {
		return nil, fmt.Errorf("Validate(%q): %w", config, err)
	}
	return r.Errors, nil
}

func (p *plugin) health(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, "the health check")
	defer cancel()

	r, err := healthv1.NewHealthClient(p.conn).Check(ctx, &healthv1.HealthCheckRequest{Service: "plugin"})
	if err != nil {
		return fmt.Errorf("grpc.health.v1.Health/Check for service %q: %w", "plugin", err)
	}
	if r.Status != healthv1.HealthCheckResponse_SERVING {
		return fmt.Errorf("grpc.health.v1.Health/Check for service %q returned %s, want SERVING", "plugin", r.Status)
	}
	return nil
}

// description returns the plugin's response to Describe.
func (p *plugin) description(ctx context.Context) (sdk.Description, error) {
	ctx, cancel := withTimeout(ctx, "Describe")
	defer cancel()

	r, err := p.pluginClient.Describe(ctx, &pluginv1.DescribeRequest{})
	if err != nil {
		return sdk.Description{}, fmt.Errorf("calling Describe: %w", err)
	}

	d := sdk.Description{
		Kind:         r.Kind,
		Name:         r.Name,
		Version:      r.Version,
		SDKVersion:   r.SdkVersion,
		Services:     r.Services,
		Capabilities: r.Capabilities,
		Runtimes:     r.Runtimes,
	}
	if r.ConfigSchema != "" {
		d.ConfigSchema = json.RawMessage(r.ConfigSchema)
	}
	return d, nil
}

// startWorker asks the plugin to start a worker with one thread.
func (p *plugin) startWorker(ctx context.Context, e *env, s *scheduler, name string) (*workerv1.StartResponse, error) {
	ctx, cancel := withTimeout(forStartup(ctx), "Start")
	defer cancel()

	request, err := e.startRequest(s.address(), waitTimeout(ctx))
	if err != nil {
		return nil, err
	}
	request.Name = name

	r := &workerv1.StartResponse{}
	switch d := e.progress.description; {
	case d != nil && !startsWorkers(*d):
		if err := p.startEngine(ctx, e, request); err != nil {
			return nil, fmt.Errorf("%w on an engine with this layer: %w\n%s", errStart, err, layerHint)
		}
	case e.asLayer:
		return r, p.startEngine(ctx, e, request)
	default:
		if r, err = p.workerClient.Start(ctx, request); err != nil {
			return nil, fmt.Errorf("%w: %w", errStart, err)
		}
	}

	e.progress.started = true
	return r, nil
}

// errStart is wrapped by the error of a Start call that should have succeeded.
var errStart = errors.New("calling Start")

// startRequest returns the request for a worker with one thread.
func (e *env) startRequest(scheduler string, deathTimeout time.Duration) (*workerv1.StartRequest, error) {
	r := &workerv1.StartRequest{
		Scheduler:      scheduler,
		Nthreads:       1,
		LocalDirectory: e.local(),
		DeathTimeoutMs: deathTimeout.Milliseconds(),
		Environment:    map[string]string{},
	}

	for _, variable := range e.taskEnvironment() {
		name, value, _ := strings.Cut(variable, "=")
		if utf8.ValidString(variable) { // as protobuf requires
			r.Environment[name] = value
		}
	}

	var err error
	r.OptionsJson, err = e.workerOptions()
	return r, err
}

func (p *plugin) stopWorker(ctx context.Context, id, reason string) error {
	ctx, cancel := withTimeout(ctx, "Stop")
	defer cancel()

	_, err := p.workerClient.Stop(ctx, &workerv1.StopRequest{
		Id:        id,
		TimeoutMs: (waitTimeout(ctx) / 2).Milliseconds(),
		Reason:    reason,
	})
	if err != nil {
		return fmt.Errorf("Stop(%q): %w", id, err)
	}
	return nil
}

func (p *plugin) listWorkers(ctx context.Context) ([]*workerv1.WorkerInfo, error) {
	ctx, cancel := withTimeout(ctx, "List")
	defer cancel()

	r, err := p.workerClient.List(ctx, &workerv1.ListRequest{})
	if err != nil {
		return nil, fmt.Errorf("calling List: %w", err)
	}
	return r.Workers, nil
}

// work exercises the plugin's main function by starting a worker, opening a connection,
// running a job or asking for a decision.
func (p *plugin) work(ctx context.Context, e *env) error {
	switch e.program.Kind {
	case pluginhandshake.KindComm:
		return p.connect(ctx, e)
	case pluginhandshake.KindCluster:
		return p.runJob(ctx, e)
	case pluginhandshake.KindAdmission:
		return p.admit(ctx, sampleRequest(admission.Graph))
	}

	s, err := e.newScheduler(ctx)
	if err != nil {
		return err
	}

	_, err = p.startWorker(ctx, e, s, "w")
	return err
}

// startWorking starts a plugin and gives it work.
func (e *env) startWorking(ctx context.Context) (*plugin, error) {
	p, err := e.startConfigured(ctx)
	if err != nil {
		return nil, err
	}
	return p, p.work(ctx, e)
}

// shutdown calls Shutdown and checks that the process exits with code 0 and leaves
// nothing behind.
func (p *plugin) shutdown(ctx context.Context) error {
	if err := p.stopEngine(ctx); err != nil {
		return err
	}

	if err := p.callShutdown(ctx); err != nil {
		return err
	}
	return p.checkCleanExit(ctx)
}

func (p *plugin) callShutdown(ctx context.Context) error {
	callCtx, cancel := withTimeout(ctx, "the response to Shutdown")
	defer cancel()

	_, err := p.pluginClient.Shutdown(callCtx, &pluginv1.ShutdownRequest{
		GraceMs: (waitTimeout(ctx) / 3).Milliseconds(),
		Reason:  "conformance test finished",
	})
	if err != nil {
		return fmt.Errorf("calling Shutdown: %w", err)
	}
	return nil
}

func (p *plugin) checkCleanExit(ctx context.Context) error {
	if err := p.waitForExit(ctx, "the process to exit after Shutdown"); err != nil {
		return err
	}
	if code := p.cmd.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("after Shutdown, the process exited with %s, want exit status 0", p.cmd.ProcessState)
	}
	return p.checkNoLeaks(ctx)
}

// checkNoLeaks checks that no child processes or sockets remain.
func (p *plugin) checkNoLeaks(ctx context.Context) error {
	err := eventually(ctx, func() error {
		if p.groupAlive() {
			return errors.New("processes in the plugin's process group outlived the plugin")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if _, err := os.Lstat(p.line.Address); err == nil {
		return fmt.Errorf("socket %s still exists after the process exited", filepath.Base(p.line.Address))
	}
	return nil
}

// eventually polls check until it returns nil. It is used for changes that the OS does
// not signal, such as cleanup after a process exits.
func eventually(ctx context.Context, check func() error) error {
	ctx, cancel := withTimeout(ctx, "wait")
	defer cancel()

	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	for {
		err := check()
		if err == nil {
			return nil
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return err
		}
	}
}

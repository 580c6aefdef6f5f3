package launch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"
	"google.golang.org/grpc"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// DefaultStartTimeout is how long a plugin may be idle between starting and sending its
// handshake.
const DefaultStartTimeout = 30 * time.Second

// Spec specifies which plugin to start and how.
type Spec struct {
	Kind         string               // plugin kind, for the handshake
	Name         string               // plugin name
	AnyName      bool                 // allow the plugin to report a different name; see Process.Configure
	Path         string               // executable; "" means this process's executable
	Args         []string             // arguments, excluding the program name
	Env          []string             // complete environment; see process.Environment
	WorkDir      string               // working directory; "" means this process's
	Checksum     string               // expected "sha256:..." of the file; "" skips the check
	Mismatch     string               // message for a checksum mismatch; "" if Checksum is from the configuration
	Version      string               // required version, such as 1.2.0, or 1.2 for any 1.2.x; "" for any
	Script       Script               // overrides Path and Args; nil for an executable
	MTLS         bool                 // encrypt the control connection and authenticate both ends
	TLSOptional  bool                 // with MTLS, also accept a plugin that does not use TLS
	StartTimeout time.Duration        // handshake timeout; 0 means DefaultStartTimeout
	Config       map[string]any       // configuration as written by the user; see StartConfigured and Validate
	OtherConfigs []map[string]any     // configurations whose secrets must not appear in its output either
	ConfigName   field.Name           // option that holds Config, for error messages
	Dir          *process.RunDir      // directory for the socket; nil creates one for this process
	Dirs         []string             // where to create that directory; see process.NewRunDir
	Logger       hclog.Logger         // receives the plugin's logs; required
	Print        func(lines []string) // receives its other output; see process.Command

	// Locate, if not nil, is called before each start of an executable to update Path,
	// Checksum and Mismatch, which change when the plugin is upgraded.
	Locate func(ctx context.Context, s *Spec) error

	// OnStart, if not nil, is called when StartConfigured succeeds.
	OnStart func(p *Process)
}

// A Script returns the command that runs an interpreted plugin with environment env. It
// writes the plugin's files under dir, which is removed after the process exits. The user
// chooses the interpreter, so it may be owned by another user.
type Script func(ctx context.Context, dir string, env []string) (path string, args []string, err error)

// Process is a running plugin process.
type Process struct {
	spec        Spec
	dir         processDir
	identity    *pluginhandshake.Identity // this end's TLS identity; nil without TLS
	client      *plugin.Client
	runner      *processRunner
	conn        *grpc.ClientConn
	description description

	*process.Process // set once the handshake completes
}

// Start starts the process and waits until the handshake is complete and the control
// connection is ready. ctx applies only to startup. On failure, the process has exited
// and the error is a *process.StartError.
func Start(ctx context.Context, spec Spec) (*Process, error) {
	if spec.StartTimeout <= 0 {
		spec.StartTimeout = DefaultStartTimeout
	}

	if spec.Locate != nil && spec.Script == nil {
		if err := spec.Locate(ctx, &spec); err != nil {
			return nil, &process.StartError{Name: spec.title(), Reason: process.ReasonSpawn, Err: err}
		}
	}

	dir, err := spec.makeDir()
	if err != nil {
		return nil, &process.StartError{Name: spec.title(), Reason: process.ReasonSpawn, Err: err}
	}

	if spec.Script != nil {
		if spec.Path, spec.Args, err = spec.Script(ctx, dir.path, spec.Env); err != nil {
			return nil, errors.Join(err, dir.remove())
		}
	}

	env := append(slices.Clone(spec.Env), pluginhandshake.RunDirEnv+"="+dir.path)
	var identity *pluginhandshake.Identity
	if spec.MTLS {
		if identity, err = pluginhandshake.NewIdentity(); err != nil {
			startErr := &process.StartError{Name: spec.title(), Reason: process.ReasonSpawn, Err: err}
			return nil, errors.Join(startErr, dir.remove())
		}
		env = append(env, pluginhandshake.ClientCertEnv+"="+identity.PEM())
	}

	command := process.Command{
		Name:        spec.title(),
		Path:        spec.Path,
		Checksum:    spec.Checksum,
		CheckAccess: spec.Script == nil,
		Args:        spec.Args,
		Logger:      spec.Logger,
		Print:       spec.Print,
		Env:         env,
		Dir:         spec.WorkDir,
		EndDaemons:  spec.Kind != "cluster" && spec.Kind != "scheduler", // jobs outlive their manager's process
		LogsText:    spec.Kind != pluginhandshake.KindWorker,
	}

	p := &Process{spec: spec, dir: dir, identity: identity, runner: newRunner(command)}
	p.client = plugin.NewClient(p.config())
	if err := p.connect(ctx); err != nil {
		err = p.handshakeError(err)
		p.Close()
		return nil, err
	}

	p.Process = p.runner.started()
	return p, nil
}

// processDir is the private directory of one process.
type processDir struct {
	path   string
	remove func() error
}

func (s Spec) makeDir() (d processDir, err error) {
	if s.Dir != nil {
		d.path, err = s.Dir.MakeProcessDir()
		d.remove = func() error { return os.RemoveAll(d.path) }
		return d, err
	}

	runDir, err := process.NewRunDir(s.Dirs...)
	if err != nil {
		return d, err
	}
	d.remove = runDir.Close

	if d.path, err = runDir.MakeProcessDir(); err != nil {
		return d, errors.Join(err, runDir.Close())
	}
	return d, nil
}

// title returns the plugin's name for messages.
func (s Spec) title() string { return fmt.Sprintf("plugin %q", s.Name) }

// config limits go-plugin to the handshake and the gRPC connection.
func (p *Process) config() *plugin.ClientConfig {
	return &plugin.ClientConfig{
		HandshakeConfig:  pluginhandshake.Config(p.spec.Kind),
		VersionedPlugins: map[int]plugin.PluginSet{pluginhandshake.Bootstrap: {}},
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		RunnerFunc: func(_ hclog.Logger, cmd *exec.Cmd, _ string) (runner.Runner, error) {
			p.runner.command.Env = append(p.runner.command.Env, cmd.Env...)
			return p.runner, nil
		},
		UnixSocketConfig: &plugin.UnixSocketConfig{TempDir: p.dir.path},
		SkipHostEnv:      true,
		StartTimeout:     math.MaxInt64, // enforced by connect; go-plugin would kill a process that is merely slow
		MinPort:          0,
		MaxPort:          1, // unused with Unix sockets, but 0-0 would select go-plugin's default range
		Logger:           hclog.NewNullLogger(),
		GRPCDialOptions:  []grpc.DialOption{grpc.WithTransportCredentials(handshakeCredentials{p})},
	}
}

// connect waits for go-plugin to connect. go-plugin does not take a context, so the
// process is killed to unblock it when ctx is done.
func (p *Process) connect(ctx context.Context) error {
	ctx, cancel := supervise.WithIdleTimeout(ctx, p.spec.StartTimeout, p.runner.pid)
	defer cancel()

	type result struct {
		client plugin.ClientProtocol
		err    error
	}

	done := make(chan result, 1)
	go func() {
		c, err := p.client.Client()
		done <- result{client: c, err: err}
	}()

	var res result
	select {
	case res = <-done:
	case <-ctx.Done():
		p.runner.kill()
		<-done
		return context.Cause(ctx)
	}

	line := p.runner.output.line()
	if err := line.checkVersion(); err != nil {
		return err
	}
	if res.err != nil {
		return res.err
	}

	if p.identity != nil && !p.spec.TLSOptional && len(line.Certificate) == 0 {
		return fmt.Errorf("plugin does not use TLS: its handshake has no certificate even though %s was set; set "+
			"plugins.%s.%s.mtls: auto, or make the plugin use that environment variable",
			pluginhandshake.ClientCertEnv, p.spec.Kind, p.spec.Name)
	}

	grpcClient, ok := res.client.(*plugin.GRPCClient)
	if !ok {
		return fmt.Errorf("plugin uses %T, not gRPC", res.client)
	}

	p.conn = grpcClient.Conn
	return nil
}

// handshakeError determines why a start failed. go-plugin has no error values for most
// causes, so it matches on error messages.
func (p *Process) handshakeError(err error) error {
	if failed, ok := errors.AsType[*process.StartError](err); ok { // failed before the handshake
		if failed.Reason == process.ReasonChecksum && p.spec.Mismatch != "" {
			failed.Err = fmt.Errorf("%w: %s", process.ErrChecksum, p.spec.Mismatch)
		}
		return failed
	}

	startErr := &process.StartError{Name: p.spec.title(), Reason: process.ReasonHandshake, Err: err}
	child := p.runner.started()
	p.runner.kill()

	var exit process.Exit
	if child != nil {
		<-child.Exited()
		exit = child.Exit()
		startErr.Stderr = append(p.runner.output.early(), exit.Stderr...)
	}

	msg := err.Error()
	exited := strings.Contains(msg, "exited before") || strings.Contains(msg, "Failed to read any lines")
	switch {
	case errors.Is(err, context.Canceled):
		startErr.Reason = process.ReasonShutdown
	case errors.Is(err, context.DeadlineExceeded), strings.Contains(msg, "timeout while waiting"):
		startErr.Reason = process.ReasonTimeout
		startErr.Err = fmt.Errorf("no handshake (start-timeout is %v): %w%s", p.spec.StartTimeout, err, p.spec.mainHint())
	case child == nil:
		startErr.Reason = process.ReasonSpawn
	case isVersionError(err):
		startErr.Reason = process.ReasonVersion
		startErr.Stderr = nil // the output is just the handshake
	case p.spec.Path == "":
		startErr.Err = fmt.Errorf("exited before the handshake (%s)%s", exit, p.spec.mainHint())
	case exited && p.fileProblem(exit) != "":
		startErr.Reason = process.ReasonSpawn
		startErr.Err = errors.New(p.fileProblem(exit))
	case exited:
		startErr.Err = fmt.Errorf("exited before the handshake (%s); "+
			"check that it is a gdask %s plugin whose main calls sdk.Serve or cluster.Main", exit, p.spec.Kind)
	case strings.Contains(msg, "Unrecognized remote plugin message"):
		startErr.Err = fmt.Errorf("first line of stdout is not a handshake; check that it is a gdask %s plugin whose main calls "+
			"sdk.Serve or cluster.Main before writing to stdout", p.spec.Kind)
	}

	return startErr
}

// fileProblem diagnoses the executable if the exit status suggests that an interpreter
// could not run it, or that it was built for another platform.
func (p *Process) fileProblem(exit process.Exit) string {
	// Exit codes of shells and interpreters.
	const (
		usage         = 2
		notExecutable = 126
		notFound      = 127
	)

	failedToRun := exit.Signal != "" || slices.Contains([]int{usage, notExecutable, notFound}, exit.Code)
	if p.spec.Script != nil || !failedToRun {
		return ""
	}
	return process.ExecutableProblem(p.spec.Path, p.spec.Env)
}

// mainHint returns the hint appended to errors from a process that re-executes this
// program. Most such errors come from a main function that does other work first.
func (s Spec) mainHint() string {
	if s.Path != "" {
		return ""
	}
	return "; worker processes re-execute this program, " +
		"so main must call cluster.Main before doing anything that is slow or exits"
}

// Conn returns the control connection, for calling kind-specific services.
func (p *Process) Conn() *grpc.ClientConn { return p.conn }

// Done returns a channel that is closed as soon as the exit status is known. Only Close waits
// until the plugin's daemons have been killed.
func (p *Process) Done() <-chan struct{} { return p.Exited() }

// HasEnded reports whether Done is closed.
func (p *Process) HasEnded() bool {
	select {
	case <-p.Done():
		return true
	default:
		return false
	}
}

// Close kills the process group and its daemons if they are still running, and removes the
// process's directory. It is safe to call more than once.
func (p *Process) Close() {
	p.runner.kill()
	if started := p.runner.started(); started != nil {
		<-started.Done()
	}
	p.client.Kill() // cleanup only; this would block on a live, unresponsive process
	_ = p.dir.remove()
}

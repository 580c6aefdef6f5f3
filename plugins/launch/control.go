package launch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/supervise"
	pluginv1 "github.com/gdask/gdask/sdk/proto/gdask/plugin/v1"
)

// StartConfigured starts the process and sends it the Spec's configuration. The plugin
// logs at the level of the Spec's logger. On failure, the process has exited and the
// error is a *process.StartError.
func StartConfigured(ctx context.Context, spec Spec) (*Process, error) {
	p, err := Start(ctx, spec.redacted())
	if err != nil {
		return nil, err
	}

	ctx, cancel := supervise.WithIdleTimeout(ctx, configureTimeout, p.Pid)
	defer cancel()

	config, err := p.encodeConfig(ctx)
	if err != nil {
		p.Close()
		return nil, err
	}
	if err := p.Configure(ctx, config, spec.Logger.GetLevel().String()); err != nil {
		p.Close()
		return nil, err
	}

	if spec.OnStart != nil {
		spec.OnStart(p)
	}
	return p, nil
}

// Configure sends the plugin its configuration, a JSON object, and its minimum log level.
// It fails if the process identifies as a different plugin than the Spec names. Errors
// are of type *process.StartError.
func (p *Process) Configure(ctx context.Context, config []byte, logLevel string) error {
	services, err := p.identify(ctx)
	if err != nil {
		return err
	}

	_, err = pluginv1.NewPluginClient(p.conn).Configure(ctx, &pluginv1.ConfigureRequest{
		ConfigJson: config,
		LogLevel:   logLevel,
		RunDir:     p.dir.path,
		Services:   services,
	})
	switch {
	case status.Code(err) == codes.InvalidArgument && p.spec.ConfigName != "":
		if validateErr := p.Validate(ctx, config); validateErr != nil { // Validate names the invalid fields
			err = validateErr
		}
		return p.StartFailed(ctx, process.ReasonConfig, err)
	case err != nil:
		return p.StartFailed(ctx, process.ReasonConfig, fmt.Errorf("configure: %w", err))
	}

	return nil
}

// Validate starts a temporary plugin process to validate the Spec's configuration, and
// returns all problems as a joined error.
func Validate(ctx context.Context, spec Spec) error {
	p, err := Start(ctx, spec.redacted())
	if err != nil {
		return err
	}
	defer p.Close()

	ctx, cancel := supervise.WithIdleTimeout(ctx, configureTimeout, p.Pid)
	defer cancel()

	config, err := p.encodeConfig(ctx)
	if err != nil {
		return err
	}
	return p.Validate(ctx, config)
}

// Describe starts a temporary plugin process and returns its description. It fails in the
// same cases as a normal start, up to the configuration step.
func Describe(ctx context.Context, spec Spec) (*pluginv1.DescribeResponse, error) {
	if spec.StartTimeout <= 0 {
		spec.StartTimeout = DefaultStartTimeout
	}

	p, err := Start(ctx, spec)
	if err != nil {
		return nil, err
	}
	defer p.Close()

	ctx, cancel := supervise.WithIdleTimeout(ctx, spec.StartTimeout, p.Pid)
	defer cancel()

	if _, err := p.identify(ctx); err != nil {
		return nil, err
	}
	return p.describe(ctx)
}

// Shutdown asks the plugin to stop its work and exit within the grace period. It returns
// once the plugin has responded; use Done to wait for the process to exit.
func (p *Process) Shutdown(ctx context.Context, grace time.Duration, reason string) error {
	_, err := pluginv1.NewPluginClient(p.conn).Shutdown(ctx,
		&pluginv1.ShutdownRequest{GraceMs: grace.Milliseconds(), Reason: reason})
	if err == nil && p.usesSDK() {
		p.CloseLifeline() // otherwise it briefly waits for more calls
	}
	return err
}

// configureTimeout is how long a plugin may be idle before it accepts its configuration.
const configureTimeout = time.Minute

// exitDelay is how long to wait for the process to exit after losing the connection.
const exitDelay = time.Second

// deadlineSkew is how much earlier than its caller a plugin may notice a deadline.
const deadlineSkew = time.Second

// StartFailed describes a failure after the handshake. It reports the given reason if
// the plugin rejected the call; if the process exited instead, the reason is derived from
// its exit status. ctx is the failed call's context.
func (p *Process) StartFailed(ctx context.Context, reason process.Reason, err error) *process.StartError {
	// The plugin also enforces the call's deadline, and may do so slightly before ctx expires.
	interrupted := status.Code(err) == codes.Canceled || status.Code(err) == codes.DeadlineExceeded
	if deadline, ok := ctx.Deadline(); ok && interrupted && time.Until(deadline) < deadlineSkew {
		<-ctx.Done()
	}

	if cause := context.Cause(ctx); errors.Is(cause, context.DeadlineExceeded) { // the cause describes what was observed
		err = cause
	}

	grpcPrefix := fmt.Sprintf("rpc error: code = %s desc = ", status.Code(err))
	text := strings.Replace(err.Error(), grpcPrefix, "", 1)
	text = p.Redactor().Text(p.withoutStack(text))
	if errors.Is(err, context.DeadlineExceeded) || text == context.DeadlineExceeded.Error() {
		text = timeoutMessage(reason, text)
	}

	startErr := &process.StartError{
		Name:   p.spec.title(),
		Reason: reason,
		Err:    &callError{err: err, text: text},
		Pid:    p.Pid(),
	}
	if status.Code(err) != codes.Unavailable {
		return startErr
	}

	// The connection broke. If the process is exiting, its exit status is the better explanation.
	timeout := time.NewTimer(exitDelay)
	defer timeout.Stop()

	select {
	case <-p.Done():
		exit := p.Exit()
		startErr.Exit = &exit
		startErr.Reason = exit.Reason()
		startErr.Stderr = exit.Stderr
		startErr.Err = &callError{err: err, text: fmt.Sprintf("exited during startup (%s)", exit)}
	case <-timeout.C:
	}

	return startErr
}

// timeoutMessage describes which step timed out. observed is the timeout's cause, or the plain
// deadline error.
func timeoutMessage(reason process.Reason, observed string) string {
	problem := "worker did not start in time"
	hint := "worker class setup may be too slow"
	switch reason {
	case process.ReasonConfig:
		problem = "did not accept its configuration in time"
		hint = "the function that builds the class from its configuration may be blocked"
	case process.ReasonHandshake:
		problem = "did not identify itself in time"
		hint = "it may not be responding to calls while it initializes"
	}

	if observed == context.DeadlineExceeded.Error() {
		return problem + "; " + hint
	}
	if reason == process.ReasonStart { // it may be waiting for the scheduler or for plugins
		return observed
	}
	return problem + ": " + observed + "; " + hint
}

// withoutStack removes a panic's stack trace from an error message and logs it at debug
// level. The panic's location is kept.
func (p *Process) withoutStack(text string) string {
	message, stack, found := strings.Cut(text, "\ngoroutine ")
	if !found {
		return text
	}
	p.spec.Logger.Debug("plugin panicked", "stack", "goroutine "+stack)

	_, after, ok := strings.Cut(stack, "\npanic(")
	if !ok {
		return message
	}

	// Each frame is two lines: function, then location. Runtime frames are identified
	// by function name, because file paths depend on GOROOT and -trimpath.
	lines := strings.Split(after, "\n")
	for i := 2; i+1 < len(lines); i += 2 {
		function := lines[i]
		inRuntime := strings.HasPrefix(function, "runtime.") ||
			strings.HasPrefix(function, "internal/runtime/") ||
			strings.HasPrefix(function, "panic(")
		if !inRuntime {
			location, _, _ := strings.Cut(strings.TrimSpace(lines[i+1]), " +0x")
			return fmt.Sprintf("%s (%s)", message, location)
		}
	}

	return message
}

// callError is a plugin call's error, with gRPC details removed from the message.
type callError struct {
	err  error
	text string
}

func (e *callError) Error() string { return e.text }

// Unwrap returns the gRPC error, which carries the status code.
func (e *callError) Unwrap() error { return e.err }

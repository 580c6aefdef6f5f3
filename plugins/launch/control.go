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

// StartConfigured starts the process and gives it the configuration of the Spec. The level that it
// logs is that of the Spec's logger. The error is a *process.StartError; the process has ended
// then.
func StartConfigured(ctx context.Context, spec Spec) (*Process, error) {
	p, err := Start(ctx, spec)
	if err != nil {
		return nil, err
	}
	ctx, cancel := supervise.WithIdleTimeout(ctx, configureTimeout, p.Pid)
	defer cancel()
	config, err := p.encodeConfig(ctx)
	if err == nil {
		err = p.Configure(ctx, config, spec.Logger.GetLevel().String())
	}
	if err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Configure gives the plugin its configuration, a JSON object, and the lowest
// level that it logs. It fails if the process says that it is another plugin than that of
// the Spec. The error is a *process.StartError.
func (p *Process) Configure(ctx context.Context, config []byte, logLevel string) error {
	services, err := p.identify(ctx)
	if err != nil {
		return err
	}
	_, err = pluginv1.NewPluginClient(p.conn).Configure(ctx, &pluginv1.ConfigureRequest{
		ConfigJson: config, LogLevel: logLevel, RunDir: p.dir.path, Services: services,
	})
	switch {
	case status.Code(err) == codes.InvalidArgument && p.spec.ConfigName != "":
		if wrong := p.Validate(ctx, config); wrong != nil { // this names the fields
			err = wrong
		}
		return p.StartFailed(ctx, process.ReasonConfig, err)
	case err != nil:
		return p.StartFailed(ctx, process.ReasonConfig, fmt.Errorf("configure: %w", err))
	}
	return nil
}

// Validate starts a process of a plugin, which serves nobody, and has it check the configuration of
// the Spec. The error joins everything that is wrong with it.
func Validate(ctx context.Context, spec Spec) error {
	p, err := Start(ctx, spec)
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

// Describe starts a process of a plugin, which serves nobody, and returns what it says about itself. It fails where a start would fail, up
// to the configuration.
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

// Shutdown asks the plugin to end its work and its process within the grace. It
// returns when the plugin has answered; Done tells when the process has ended.
func (p *Process) Shutdown(ctx context.Context, grace time.Duration, reason string) error {
	_, err := pluginv1.NewPluginClient(p.conn).Shutdown(ctx, &pluginv1.ShutdownRequest{GraceMs: grace.Milliseconds(), Reason: reason})
	if err == nil && p.isMadeWithSDK() {
		p.CloseLifeline() // it waits a moment for further calls unless its parent is gone
	}
	return err
}

// configureTimeout is how long a plugin may do nothing before it has taken its configuration.
const configureTimeout = time.Minute

// exitDelay is how long after a lost connection the exit of the process may follow.
const exitDelay = time.Second

// StartFailed describes a failure after the handshake, with the reason if the
// plugin refused. If the process ended instead, the reason is taken from its exit. ctx is that of the
// call that has failed.
func (p *Process) StartFailed(ctx context.Context, refused process.Reason, err error) *process.StartError {
	// The plugin knows the time limit of a call, and may end it a moment before ctx does.
	interrupted := status.Code(err) == codes.Canceled || status.Code(err) == codes.DeadlineExceeded
	if deadline, ok := ctx.Deadline(); ok && interrupted && time.Until(deadline) < exitDelay {
		<-ctx.Done()
	}
	if cause := context.Cause(ctx); errors.Is(cause, context.DeadlineExceeded) { // it says what was seen
		err = cause
	}
	text := strings.Replace(err.Error(), fmt.Sprintf("rpc error: code = %s desc = ", status.Code(err)), "", 1)
	text = p.withoutStack(text)
	if errors.Is(err, context.DeadlineExceeded) || text == context.DeadlineExceeded.Error() {
		text = lateText(refused, text)
	}
	out := &process.StartError{Name: p.spec.title(), Reason: refused, Err: &callError{err, text}, Pid: p.Pid()}
	if status.Code(err) != codes.Unavailable {
		return out
	}
	timeout := time.NewTimer(exitDelay)
	defer timeout.Stop()
	select {
	case <-p.Done():
		exit := p.Exit()
		out.Exit, out.Reason, out.Stderr = &exit, exit.Reason(), exit.Stderr
		out.Err = &callError{err, fmt.Sprintf("it ended while it started (%s)", exit)}
	case <-timeout.C:
	}
	return out
}

// lateText says what a plugin has not done in time. seen is what was observed, or that the time is over.
func lateText(refused process.Reason, seen string) string {
	unfinished, perhaps := "its worker did not start in time", "perhaps the setup of its class takes too long"
	switch refused {
	case process.ReasonConfig:
		unfinished, perhaps = "it did not take its configuration in time", "perhaps the function that makes its class of the configuration waits for something"
	case process.ReasonHandshake:
		unfinished, perhaps = "it did not say in time what it is", "perhaps it does not answer calls while it prepares something"
	}
	if seen == context.DeadlineExceeded.Error() {
		return unfinished + "; " + perhaps
	}
	if refused == process.ReasonStart { // it may wait for the scheduler or for plugins
		return seen
	}
	return unfinished + ": " + seen + "; " + perhaps
}

// withoutStack returns the text of an error without the stack of a panic, which is logged for debugging. Its place stays.
func (p *Process) withoutStack(text string) string {
	message, stack, found := strings.Cut(text, "\ngoroutine ")
	if !found {
		return text
	}
	p.spec.Logger.Debug("the plugin panicked", "stack", "goroutine "+stack)
	if _, after, ok := strings.Cut(stack, "\npanic("); ok {
		for line := range strings.SplitSeq(after, "\n\t") { // the files, each with the next function
			place, _, _ := strings.Cut(line, " ")
			if strings.Contains(place, ".go:") && !strings.Contains(place, "/runtime/") {
				return fmt.Sprintf("%s (%s)", message, place)
			}
		}
	}
	return message
}

// callError is the error of a call of a plugin, in words for those who do not know gRPC.
type callError struct {
	err  error
	text string
}

func (e *callError) Error() string { return e.text }

// Unwrap returns the error of gRPC, which has a code.
func (e *callError) Unwrap() error { return e.err }

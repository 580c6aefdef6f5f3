package launch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gdask/gdask/sdk/helper/supervise"
)

// Supervised is a plugin process that only responds to calls, and that is restarted if it exits.
type Supervised struct {
	*supervise.Supervisor

	process  atomic.Pointer[Process] // the most recently started one
	lastExit atomic.Pointer[supervise.ExitError]
}

// Supervise calls start, and calls it again whenever the process exits, by default without limit.
// It sets s.Launch and s.OnExit. ctx applies only to the first start.
func Supervise(ctx context.Context, s supervise.Settings, start func(context.Context) (*Process, error)) (*Supervised, error) {
	if s.Policy.Mode == "" {
		s.Policy.Mode = supervise.Always
	}
	if s.Policy.MaxRestarts == 0 {
		s.Policy.MaxRestarts = math.MaxInt
	}

	plugin := &Supervised{}
	s.OnExit = plugin.lastExit.Store
	s.Launch = func(ctx context.Context) (supervise.Instance, error) {
		p, err := start(ctx)
		if err != nil {
			return nil, err
		}
		plugin.process.Store(p)
		return instance{p}, nil
	}

	var err error
	plugin.Supervisor, err = supervise.Start(ctx, s)
	if err != nil {
		return nil, err
	}
	return plugin, nil
}

// instance adapts the process to supervise.Instance. Its work finishes only when the
// process exits.
type instance struct{ *Process }

func (instance) Address() string           { return "" }
func (instance) WorkDone() <-chan struct{} { return nil }
func (instance) WorkErr() error            { return nil }

// Call invokes f on the current process, and again on the next one if the process exits, until ctx is done.
func (s *Supervised) Call(ctx context.Context, f func(p *Process) error) error {
	for {
		if err := s.AwaitReady(ctx); err != nil {
			if exit := s.lastExit.Load(); exit != nil {
				err = fmt.Errorf("%w; %w", err, exit)
			}
			return err
		}

		p := s.process.Load()
		err := f(p)
		if !IsProcessExit(ctx, err) {
			return err
		}

		// If the process is still running after exitDelay, it gets the call again.
		if waitErr := s.AwaitUnready(ctx, p.Pid(), exitDelay); waitErr != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// IsProcessExit reports whether a call failed because the process exited. Either the
// connection broke, or the supervisor noticed first and closed it, which gRPC reports as
// Canceled.
func IsProcessExit(ctx context.Context, err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || (code == codes.Canceled && ctx.Err() == nil)
}

// Message returns the text of a call's error without gRPC details, a panic's stack trace and secrets.
func (p *Process) Message(err error) string {
	return p.Redactor().Text(p.withoutStack(status.Convert(err).Message()))
}

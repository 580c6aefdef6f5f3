// Package admissionplugin implements the client side of the admission plugin protocol.
package admissionplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	admissionv1 "github.com/gdask/gdask/sdk/proto/gdask/admission/v1"
)

// Every submit waits while the process is down, so it is restarted sooner than other plugins.
const (
	firstRestartDelay = 20 * time.Millisecond
	maxRestartDelay   = 2 * time.Second
	healthyAfter      = 5 * time.Second
)

// Plugin is an admission plugin that runs in a separate process. Set the exported fields and call Start.
type Plugin struct {
	Spec    launch.Spec
	Policy  supervise.Policy
	Timeout time.Duration // that of the plugin's stage

	process   *launch.Supervised // nil until Start succeeds
	responses atomic.Int64       // calls that any of the processes has responded to

	mu         sync.Mutex // guards the fields below, which Admit sets
	hasDecided bool
	undecided  int   // requests since the latest decision
	lastErr    error // why the latest of those was not decided
}

// maxUndecided is the number of failures in a row from which a plugin that has worked before has a problem.
const maxUndecided = 3

// Problem says why the plugin decides no requests, or returns "".
func (p *Plugin) Problem() string {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.undecided == 0 || (p.hasDecided && p.undecided < maxUndecided) {
		return ""
	}
	return fmt.Sprintf("it could not decide the last %s: %v", units.Count(p.undecided, "request"), p.lastErr)
}

// KeepsFailing reports whether the plugin has a problem that more than one request has shown.
func (p *Plugin) KeepsFailing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided >= maxUndecided
}

// Restart replaces the process. Calls wait for the next one.
func (p *Plugin) Restart(ctx context.Context, reason string) error {
	return p.process.Restart(ctx, reason)
}

// Start starts the process and waits until it is ready for calls. ctx applies only to startup.
func (p *Plugin) Start(ctx context.Context) (err error) {
	s := supervise.Settings{Name: fmt.Sprintf("admission plugin %q", p.Spec.Name), Policy: p.Policy, Logger: p.Spec.Logger}
	s.Policy.FirstDelay = cmp.Or(s.Policy.FirstDelay, firstRestartDelay)
	s.Policy.MaxDelay = cmp.Or(s.Policy.MaxDelay, maxRestartDelay)
	s.Policy.HealthyAfter = cmp.Or(s.Policy.HealthyAfter, healthyAfter)

	start := func(ctx context.Context) (*launch.Process, error) { return launch.StartConfigured(ctx, p.Spec) }
	p.process, err = launch.Supervise(ctx, s, start)
	return err
}

// Admit implements admission.Plugin. If the process exits, it asks the next one, until ctx is done.
func (p *Plugin) Admit(ctx context.Context, r *admission.Request) error {
	err := p.admit(ctx, r)
	_, isRejection := errors.AsType[*admission.Error](err)

	p.mu.Lock()
	defer p.mu.Unlock()

	if err == nil || isRejection {
		p.hasDecided = true
		p.undecided = 0
	} else if !errors.Is(err, context.Canceled) {
		p.undecided++
		p.lastErr = err
	}
	return err
}

func (p *Plugin) admit(ctx context.Context, r *admission.Request) error {
	if p.process == nil {
		return errors.New("it has not been started")
	}

	request, err := admissionv1.NewRequest(r)
	if err != nil {
		return err
	}

	// The sender controls the size. As a failure, this would get past a stage that accepts on failure.
	if size := proto.Size(request); size > pluginhandshake.MaxMessage {
		return admission.Reject("the request's summary has %d bytes, but the limit is %d; use fewer or smaller annotations",
			size, pluginhandshake.MaxMessage)
	}

	return p.process.Call(ctx, func(process *launch.Process) error {
		response, err := p.ask(ctx, process, request)
		if err != nil {
			return err
		}
		if response.Rejection != "" {
			return admission.Reject("%s", process.Redactor().Text(response.Rejection))
		}
		return response.Apply(r.Groups)
	})
}

// ask makes one call, and kills the process if it has stopped responding.
func (p *Plugin) ask(ctx context.Context, process *launch.Process, request *admissionv1.AdmitRequest) (*admissionv1.AdmitResponse, error) {
	sent := time.Now()
	responses := p.responses.Load()
	client := admissionv1.NewAdmissionClient(process.Conn())
	response, err := client.Admit(ctx, request, grpc.MaxCallRecvMsgSize(pluginhandshake.MaxMessage))

	// The plugin may notice the deadline just before ctx does.
	deadline, hasDeadline := ctx.Deadline()
	timedOut := hasDeadline && time.Until(deadline) < p.Timeout/20

	// A call that spent most of its time waiting for a restart says nothing about the new process.
	wasIgnored := err != nil && timedOut && time.Since(sent) > p.Timeout/2

	switch {
	case launch.IsProcessExit(ctx, err):
		return nil, err
	case wasIgnored:
		if p.responses.CompareAndSwap(responses, responses+1) { // counting it keeps concurrent calls from repeating this
			p.Spec.Logger.Warn("replacing an admission plugin that responds to no request", "pid", process.Pid(), "timeout", p.Timeout)
			process.Kill()
		}
		return nil, fmt.Errorf("no response within %v", p.Timeout)
	case err != nil && ctx.Err() != nil:
		return nil, ctx.Err()
	}

	p.responses.Add(1)
	if err != nil {
		return nil, errors.New(process.Message(err))
	}
	return response, nil
}

// Close stops the process, if it was started.
func (p *Plugin) Close(ctx context.Context) error {
	if p.process == nil {
		return nil
	}
	return p.process.Stop(ctx, "scheduler is stopping")
}

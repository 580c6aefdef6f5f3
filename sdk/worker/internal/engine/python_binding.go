package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// The Python process serves one environment, its binding: the worker's own, or one that a client
// sent. The scheduler predicts the binding, but the worker decides, and returns any task that needs
// another one without unpickling it.

// defaultPythonProgram stands for a task that names no Python program.
const defaultPythonProgram = "python:"

// refusalCooldown is how long an environment that failed is not tried again. It covers the tasks that
// were already on their way.
const refusalCooldown = 5 * time.Second

// A refusalError means that the worker cannot use an environment.
type refusalError struct {
	environment string
	at          time.Time
	err         error
}

func (e *refusalError) Error() string { return e.err.Error() }
func (e *refusalError) Unwrap() error { return e.err }

// A bindingError means that the process serves another environment.
type bindingError struct{ worker, bound, required string }

func (e *bindingError) Error() string {
	return fmt.Sprintf("worker %s serves %s, but this program needs %s; submit a task to make workers switch",
		e.worker, describeBinding(e.bound), describeBinding(e.required))
}

// describeBinding names an environment for error messages.
func describeBinding(binding string) string {
	if binding == wire.OwnEnvironment {
		return "its own environment"
	}
	return fmt.Sprintf("environment %.12s", binding)
}

// A versionError means that the process runs another version of Python than the client.
type versionError struct{ worker, running, required string }

func (e *versionError) Error() string {
	return fmt.Sprintf("worker %s runs Python %s and cannot run the functions of Python %s; "+
		`pass send="environment" to gdask.Client, or use the same version everywhere`, e.worker, e.running, e.required)
}

// binding returns the environment that the process serves or will serve, or "" if that is open.
func (p *pythonProcess) binding() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bound
}

// route completes a task's runtime and program. A Python task keeps its [wire.PythonProgram] unless
// the process is known to suit it, so that it passes through admit.
func (p *pythonProcess) route(m *wire.ComputeTask) {
	program := m.Program
	p.w.settings.Runtimes.Route(m)
	if m.Program != PythonHost {
		return
	}

	if !isPythonProgram(program) {
		program = defaultPythonProgram
	}

	// A rebinding stores ready before it ends, so in the other order this could miss both.
	isRebinding := p.rebinding.Load() != nil
	ready := p.ready.Load()
	isCompatible := ready != nil && (program == ready.program || (program == defaultPythonProgram && ready.environment == ""))
	if isRebinding || !isCompatible {
		m.Program = program
	}
}

// isPythonProgram reports whether program is a wire.PythonProgram, as opposed to a hash or PythonHost.
func isPythonProgram(program string) bool { return strings.HasPrefix(program, defaultPythonProgram) }

// admit waits until the process is ready for a task of the given program. Unlike a request, a task
// also waits for the plugins that the scheduler installs in a new process.
func (p *pythonProcess) admit(ctx context.Context, program string) error {
	if err := p.bind(ctx, program); err != nil {
		return err
	}
	return p.attempt.Load().wait(ctx)
}

// bind starts the process for a program, or checks that it suits the program. If program is empty,
// any environment will do. If the scheduler can give the work to another worker, bind tells it why,
// and returns an error that reschedules a task.
func (p *pythonProcess) bind(ctx context.Context, program string) error {
	if err := p.checkAllowed(); err != nil {
		return err
	}

	required, isSpecific := wire.ParsePythonProgram(program)
	binding := ""
	if isSpecific {
		binding = required.Binding()
	}

	if rebinding := p.rebinding.Load(); rebinding != nil && isSpecific {
		if err := rebinding.wait(ctx); err != nil {
			return err
		}
	}

	err := p.startIn(ctx, binding)
	if err == nil {
		err = p.checkVersion(p.started.Load(), required.Version)
	}
	if err == nil || ctx.Err() != nil || p.w.leaving.Load() || !p.w.schedulerTakesRuntimeUpdates() {
		return err
	}

	// While the worker is disconnected, a failed report is harmless: the next registration
	// has the same information.
	reportErr := p.report(ctx, p.errorReportFields(err)...)
	if reportErr != nil && p.w.session.stream.Load() != nil && errors.Is(err, p.failure()) {
		return err
	}
	return &withdrawnError{err}
}

// errorReportFields returns the fields that report an error from bind to the scheduler.
func (p *pythonProcess) errorReportFields(err error) (fields []any) {
	if refusal, ok := errors.AsType[*refusalError](err); ok {
		return []any{"refused", refusal.environment, "reason", refusal.Error()}
	}
	if _, ok := errors.AsType[*versionError](err); ok {
		return p.started.Load().reportFields()
	}
	if _, ok := errors.AsType[*bindingError](err); ok {
		return nil
	}
	return []any{"error", err.Error()}
}

// checkVersion returns an error if functions of the required Python version would be unsafe in the process.
func (p *pythonProcess) checkVersion(started *pythonInfo, required string) error {
	if required == "" || started.version == "" || started.version == required {
		return nil
	}
	return &versionError{worker: cmp.Or(p.w.name, p.w.address), running: started.version, required: required}
}

// minorVersion returns the Python version in a versions field, such as "3.13", or "".
func minorVersion(versions wire.Opaque) string {
	parts := strings.SplitN(wire.PackageVersions(versions)["python"], ".", 3)
	if len(parts) < 2 {
		return ""
	}
	return parts[0] + "." + parts[1]
}

// withdrawnError is the error for a task that the scheduler no longer expects this worker to run.
type withdrawnError struct{ error }

func (e *withdrawnError) Unwrap() []error { return []error{e.error, task.ErrReschedule} }

// A pythonAttempt is one start or rebinding of the process.
type pythonAttempt struct {
	done chan struct{} // closed when the start has succeeded or failed
	err  error         // valid once done is closed
}

// wait returns the result of the start, or the cause if ctx is done first.
func (a *pythonAttempt) wait(ctx context.Context) error {
	select {
	case <-a.done:
		return a.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// startIn waits until the process is ready, starting it with the given binding if necessary. The
// start continues if ctx is done, since other callers may need it.
func (p *pythonProcess) startIn(ctx context.Context, binding string) error {
	attempt, err := p.ensureAttempt(binding) //nolint:contextcheck // see above
	if err != nil {
		return err
	}

	// The attempt is done only once the scheduler has installed its plugins. Those requests pass through here, so they
	// must not wait for it.
	if p.isRunning() && p.attempt.Load() == attempt {
		return nil
	}
	return attempt.wait(ctx)
}

// ensureAttempt returns the attempt that starts the process with the given binding, or with any if that is empty.
func (p *pythonProcess) ensureAttempt(binding string) (*pythonAttempt, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	binding = cmp.Or(binding, p.bound, wire.OwnEnvironment)
	switch {
	case p.bound != "" && p.bound != binding:
		return nil, &bindingError{worker: cmp.Or(p.w.name, p.w.address), bound: p.bound, required: binding}
	case p.attempt.Load() != nil:
		return p.attempt.Load(), nil
	case binding == wire.OwnEnvironment && p.ownEnvironmentErr != nil:
		return nil, p.ownEnvironmentErr
	case p.refusal != nil && p.refusal.environment == binding && time.Since(p.refusal.at) < refusalCooldown:
		return nil, p.refusal
	}

	attempt := &pythonAttempt{done: make(chan struct{})}
	p.bound = binding
	p.attempt.Store(attempt)

	p.w.wg.Go(func() {
		defer close(attempt.done)
		if err := p.launch(p.w.ctx, binding); err != nil {
			attempt.err = p.unbind(binding, err)
		}
	})
	return attempt, nil
}

// unbind undoes a failed start, so that the worker can serve another environment. It returns the
// error for those who waited.
func (p *pythonProcess) unbind(binding string, err error) error {
	ctx, cancel := context.WithTimeout(p.w.ctx, reportTimeout)
	defer cancel()

	p.command.Store(nil)
	p.w.programs.Forget(ctx, PythonHost)
	p.exit.Store(nil)
	p.closeEnvironment()

	p.mu.Lock()
	defer p.mu.Unlock()

	p.bound = ""
	p.attempt.Store(nil)

	if binding == wire.OwnEnvironment {
		p.ownEnvironmentErr = err
		return err
	}
	p.refusal = &refusalError{environment: binding, at: time.Now(), err: err}
	return p.refusal
}

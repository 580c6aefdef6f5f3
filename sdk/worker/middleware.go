package worker

import (
	"context"
	"errors"
	"fmt"
	osexec "os/exec"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// teardownTimeout limits how long an executor's Teardown may take.
const teardownTimeout = 10 * time.Second

// A middleware is one worker class as the engine sees it, whether the class is in this process or is a layer. As in an
// HTTP server, each wraps the next. A function is nil if the class does not implement it.
type middleware struct {
	name    string      // of the class
	next    *middleware // the one that it wraps; set by stack.add, and nil for the innermost
	isLayer bool        // the class runs in another process
	others  []string    // identifies the other classes of its list and then of its chain; see othersOf

	runtimes  exec.Runtimes      // the runtimes that it allows or defines
	defines   []string           // the runtimes whose functions it provides
	resources map[string]float64 // the resources that it provides
	filter    TaskFilter         // selects the tasks that pass through it
	oneCall   bool               // it allows only one Execute call per thread

	startsFirst bool // it lets a program start before Execute has seen a task of it

	execute        func(ctx context.Context, t Task) (Result, error)
	observe        func(o Outcome) error
	programCommand func(cmd *osexec.Cmd) error
	metrics        func(ctx context.Context) []Metric
	page           func(ctx context.Context) (string, error)
	pause          func(paused bool)
	teardown       func(ctx context.Context) error
}

// describe returns a middleware with only what is known without calling the executor.
func (p part) describe(commands *commands) *middleware {
	m := &middleware{name: p.class.Name(), runtimes: p.class.runtimes(p.ex, commands), oneCall: p.class.opts.oneCall}
	m.startsFirst = p.class.opts.startsFirst
	for _, f := range p.class.opts.functions {
		m.defines = append(m.defines, f.name)
	}

	if p.wrapsPrograms() {
		m.programCommand = func(cmd *osexec.Cmd) error { return p.ex.(ProgramCommand).ProgramCommand(cmd) }
	}
	return m
}

// setUp calls the executor's Setup method and returns its middleware.
func (p part) setUp(ctx context.Context, commands *commands) (*middleware, error) {
	if s, ok := p.ex.(Setup); ok {
		if err := s.Setup(ctx); err != nil {
			return nil, wrapClassError(p.class.Name(), "setup", err)
		}
	}

	m := p.describe(commands)
	if p.ex != nil && !p.class.opts.noExecute {
		m.execute = p.execute
	}

	if ex, ok := p.ex.(Resources); ok {
		m.resources = ex.Resources()
	}
	if ex, ok := p.ex.(Filter); ok {
		m.filter = ex.Filter()
	}
	if ex, ok := p.ex.(Observe); ok {
		m.observe = ex.Observe
	}
	if ex, ok := p.ex.(Metrics); ok {
		m.metrics = ex.Metrics
	}
	if ex, ok := p.ex.(Page); ok {
		m.page = ex.Page
	}
	if ex, ok := p.ex.(Pause); ok {
		m.pause = ex.Pause
	}
	if ex, ok := p.ex.(Teardown); ok {
		m.teardown = ex.Teardown
	}

	return m, nil
}

func (p part) execute(ctx context.Context, t Task) (Result, error) {
	r, err := p.ex.Execute(ctx, t)
	if err == nil && t.Runtime() == exec.RuntimePython {
		return p.class.lossy.check(t.run, r)
	}
	return r, err
}

// seesTasks reports whether any task passes through the middleware.
func (m *middleware) seesTasks() bool { return m.execute != nil || m.observe != nil }

// sees reports whether t passes through the middleware.
func (m *middleware) sees(t Task) bool {
	return m.seesTasks() && m.filter.matches(t.Runtime(), t.Prefix)
}

func (f *TaskFilter) matches(runtime string, prefix func() string) bool {
	if len(f.Runtimes) > 0 && !slices.Contains(f.Runtimes, runtime) {
		return false
	}
	return len(f.Prefixes) == 0 || slices.Contains(f.Prefixes, prefix())
}

// run passes a task through the middleware, and through the inner ones if it calls Task.Run.
func (m *middleware) run(ctx context.Context, t Task) (Result, error) {
	if m.observe == nil {
		return m.callExecute(ctx, t)
	}

	start := time.Now()
	r, err := m.callExecute(ctx, t)

	if observeErr := m.callObserve(t.outcome(time.Since(start), err)); observeErr != nil {
		return Result{}, errors.Join(err, observeErr)
	}
	return r, err
}

// callExecute turns a panic into an error, so that outer classes see it. It also rejects a result
// that Execute forgot to set, which the client would mistake for the zero value of its type.
func (m *middleware) callExecute(ctx context.Context, t Task) (r Result, err error) {
	defer recoverInto(&err)

	if m.execute == nil {
		return t.Run(ctx)
	}

	r, err = m.execute(ctx, t)
	if err != nil || r.Value != nil || t.run.ReturnedNothing() || !t.run.CallsFunction() {
		return r, err
	}

	kind := fmt.Sprintf("runtime %q", t.Runtime())
	if t.Runtime() == exec.RuntimeGo {
		kind = fmt.Sprintf("function %q", t.Function())
	}
	return Result{}, fmt.Errorf("worker class %s: Execute returned an empty Result for task %s (%s); return the result of "+
		"Task.Run or Result.UnmarshalBinary, or set Result.Value", m.name, t, kind)
}

func (m *middleware) callObserve(o Outcome) (err error) {
	defer recoverInto(&err)
	return m.observe(o)
}

func (m *middleware) callPause(paused bool) (err error) {
	defer recoverInto(&err)
	m.pause(paused)
	return nil
}

func (m *middleware) callTeardown() (err error) {
	defer recoverInto(&err)

	ctx, cancel := context.WithTimeout(context.Background(), teardownTimeout)
	defer cancel()

	if err := m.teardown(ctx); err != nil {
		return wrapClassError(m.name, "teardown", err)
	}
	return nil
}

// wrapClassError says in which class and step err occurred, unless its text already does.
//
// It has to look at the text. A Go layer adds this prefix to its class's errors, a layer in another language need not,
// and layer.Error has no field that tells them apart.
func wrapClassError(class, step string, err error) error {
	prefix := fmt.Sprintf("worker class %s: %s", class, step)
	if strings.HasPrefix(err.Error(), prefix) {
		return err
	}
	return fmt.Errorf("%s: %w", prefix, err)
}

// recoverInto stores a panic as an error. It must be deferred directly.
func recoverInto(err *error) {
	if p := recover(); p != nil {
		*err = task.NewPanicError(p)
	}
}

func (t Task) outcome(duration time.Duration, err error) Outcome {
	return Outcome{
		Key:         t.Key(),
		Prefix:      t.Prefix(),
		Runtime:     t.Runtime(),
		Client:      t.Client(),
		Attempt:     t.Attempt(),
		Batch:       t.Batch(),
		Annotations: t.Annotations(),
		Duration:    duration,
		Err:         err,
	}
}

package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/wire"
)

// defaultTimeout limits each wait in a case. It is not a performance requirement.
const defaultTimeout = 30 * time.Second

// timeoutKey is the context key for Program.Timeout.
type timeoutKey struct{}

// startupTimeoutKey is the context key for Program.startupTimeout.
type startupTimeoutKey struct{}

// forStartup returns the context to use when waiting for a process or worker to start.
func forStartup(ctx context.Context) context.Context {
	if d, _ := ctx.Value(startupTimeoutKey{}).(time.Duration); d > 0 {
		return context.WithValue(ctx, timeoutKey{}, d)
	}
	return ctx
}

// waitTimeout returns the timeout for each wait in a case.
func waitTimeout(ctx context.Context) time.Duration {
	if d, ok := ctx.Value(timeoutKey{}).(time.Duration); ok && d > 0 {
		return d
	}
	return defaultTimeout
}

// caseTimeout limits the total duration of a case.
const caseTimeout = 5 * time.Minute

// T is the subset of *testing.T that the suite uses, so that commands can also run it.
type T[Self any] interface {
	// Context returns a context that is cancelled to abort the suite.
	Context() context.Context

	// Run runs f as the named case and reports whether it passed.
	Run(name string, f func(Self)) bool

	// Errorf marks the case as failed and logs the reason.
	Errorf(format string, args ...any)

	// Logf adds a line to the case's output.
	Logf(format string, args ...any)
}

// Program specifies the executable to test and how to start it.
type Program struct {
	// Kind is the plugin kind: "worker", "comm", "cluster" or "admission". [Worker], [Comm],
	// [Cluster] and [Admission] set it.
	Kind string

	// Path is the absolute path of the executable.
	Path string

	// Args holds the command-line arguments.
	Args []string

	// Env holds environment variables in the form NAME=value. A few others, such as PATH
	// and GDASK_PYTHON, are inherited. Tasks inherit the whole environment.
	Env []string

	// Config is the plugin's configuration as a JSON object. If empty, the defaults are used.
	Config []byte

	// Class selects a class in a program that is not just a plugin, such as one of
	// gdask's built-in classes. The name is passed in the environment. If Class is set,
	// the rules for the file name and the describe command are skipped.
	Class string

	// Timeout limits each wait in a case. Zero means 30 seconds.
	Timeout time.Duration

	// RequireTLS requires the plugin to serve TLS, as hosts do with the setting mtls: on.
	RequireTLS bool

	// TaskProgram is the path of a program host that defines [Functions]. Workers download
	// it to run the suite's Go tasks, unless they have these functions themselves. Without
	// either, the suite only checks that they reject the tasks. conformance.Worker builds
	// such a program if TaskProgram is empty.
	TaskProgram string

	// Specs replaces the suite's Go tasks, for classes with a runtime of their own.
	Specs *Specs

	startupTimeout time.Duration // overrides Timeout during startup; set by tests
}

// Specs holds test tasks as run specs for the class's runtime. If a task is missing, the
// cases that need it skip some checks and log a note.
type Specs struct {
	// Runtime is the name of the runtime.
	Runtime string

	// Quick is a task that immediately returns a small result.
	Quick wire.Opaque

	// Fail is a task that fails.
	Fail wire.Opaque

	// Wait is a task that runs until it is cancelled.
	Wait wire.Opaque

	// Large is a task that returns at least 16 MiB.
	Large wire.Opaque

	// Use returns a task that depends on another task, whose result will be Value.
	Use func(dependency wire.Key) wire.Opaque

	// Value is an encoded result.
	Value wire.Opaque
}

// rule is one case in the suite.
type rule struct {
	name   string
	reason string // the requirement and its rationale
	hint   string // how the plugin's author can fix a failure

	// file marks a rule about the executable file, which does not apply to a Class.
	file bool

	// functions marks a rule that requires the program to define the suite's functions.
	functions bool

	// measures marks a benchmark, which logs results and cannot fail.
	measures bool

	// applies limits the rule to some worker plugins. It may be nil.
	applies func(sdk.Description) bool

	check func(ctx context.Context, e *env) error
}

// with returns a check that calls start and passes the resulting plugin to check.
func with[P any](
	start func(*env, context.Context) (P, error),
	check func(context.Context, *env, P) error,
) func(context.Context, *env) error {
	return func(ctx context.Context, e *env) error {
		p, err := start(e, ctx)
		if err != nil {
			return err
		}
		return check(ctx, e, p)
	}
}

// Worker tests a worker plugin's file, handshake, configuration, startup, shutdown and
// workers. The workers register with a scheduler run by the suite. To test a class as a layer,
// the suite runs the worker in its own process, whose environment variables the class may
// change until the case ends.
func Worker[S T[S]](t S, p Program) {
	p.Kind = pluginhandshake.KindWorker
	Plugin(t, p)
}

// Comm tests a comm plugin's file, handshake, configuration, startup, shutdown and connections.
func Comm[S T[S]](t S, p Program) {
	p.Kind = pluginhandshake.KindComm
	Plugin(t, p)
}

// Cluster tests a cluster manager's file, handshake, configuration, startup, shutdown and
// jobs. The jobs must run on the local machine.
func Cluster[S T[S]](t S, p Program) {
	p.Kind = pluginhandshake.KindCluster
	Plugin(t, p)
}

// Admission tests an admission plugin's file, handshake, configuration, startup, shutdown and decisions.
func Admission[S T[S]](t S, p Program) {
	p.Kind = pluginhandshake.KindAdmission
	Plugin(t, p)
}

// Plugin tests a plugin of kind p.Kind, like [Worker], [Comm] or [Cluster].
func Plugin[S T[S]](t S, p Program) {
	rules := rulesFor(p.Kind)
	if p.Class != "" {
		rules = slices.DeleteFunc(rules, func(r rule) bool { return r.file })
	}
	runRules(t, p, rules)
}

// Names returns the names of the cases for a plugin kind, in order.
func Names(kind string) []string {
	var names []string
	for _, r := range rulesFor(kind) {
		names = append(names, r.name)
	}
	return names
}

// rulesFor returns the rules for a plugin kind.
func rulesFor(kind string) []rule {
	// Rules that need no configuration come first.
	all := slices.Concat(staticRules, handshakeRules, configRules, configuredRules, shutdownRules)
	switch kind {
	case pluginhandshake.KindComm:
		return slices.Concat(all, connectionRules(), connectionBenchRules)
	case pluginhandshake.KindCluster:
		return slices.Concat(all, jobRules, exitRules("jobs"))
	case pluginhandshake.KindAdmission:
		return slices.Concat(all, admissionRules, exitRules("admit"))
	}
	return slices.Concat(all, lifecycleRules, failureRules, taskRules, classRules, layerRules, benchRules)
}

// reporter is the subset of T that a single case uses.
type reporter interface {
	Context() context.Context
	Errorf(format string, args ...any)
	Logf(format string, args ...any)
}

// run runs the case and returns its failure, if any.
func (r *rule) run(t reporter, p Program, reached *progress) error {
	stderr, err := r.attempt(t, p, reached)
	if errors.Is(err, errStart) && !reached.started {
		// Unless this case provoked the failure, its advice would mislead, and all
		// remaining cases would fail in the same way.
		if plainStderr, plainErr := canStart.attempt(t, p, reached); plainErr != nil {
			r = &canStart
			stderr = plainStderr
			err = &neededError{fmt.Errorf("the class cannot start any worker: %w", plainErr)}
		}
	}

	switch {
	case err == nil:
	case errors.Is(err, errNotChecked):
		t.Logf("%v", err) // starts with NotChecked
	case r.measures:
		t.Logf("not measured: %v", err)
	default:
		t.Errorf("%v\nrule: %s\nto fix: %s%s", err, r.reason, r.hint, stderr)
		return err
	}

	return nil
}

// canStart is the rule that all cases with a worker depend on.
var canStart = rule{
	reason: "a configured class must be able to start a worker on this machine",
	hint:   "resolve the error above, which usually comes from Setup; if the class needs a configuration, " + configureHint,
	check: func(ctx context.Context, e *env) error {
		_, err := e.startWorking(ctx)
		return err
	},
}

// checkIfApplies runs the rule's check. If no earlier case has run, the plugin's description may
// show only now that the rule does not apply.
func (r *rule) checkIfApplies(ctx context.Context, e *env) error {
	if r.applies != nil && e.progress.description == nil {
		if _, err := e.startConfigured(ctx); err != nil {
			return err
		}
	}

	if e.progress.excludes(r) {
		return fmt.Errorf("%w: the case does not apply to a plugin with these services and capabilities", errNotChecked)
	}
	return r.check(ctx, e)
}

// attempt runs the rule's check in a new environment. It also returns the last output of
// the processes that the check started.
func (r *rule) attempt(t reporter, p Program, reached *progress) (stderr string, err error) {
	ctx, cancel := context.WithTimeoutCause(t.Context(), caseTimeout, fmt.Errorf("case timed out after %v", caseTimeout))
	defer cancel()

	ctx = context.WithValue(ctx, timeoutKey{}, p.Timeout)
	ctx = context.WithValue(ctx, startupTimeoutKey{}, p.startupTimeout)

	e, err := newEnv(p, t.Logf)
	if err != nil {
		return "", err
	}

	e.progress = reached
	err = r.checkIfApplies(ctx, e)

	closeErr := e.close()
	if err == nil {
		err = closeErr
	}
	return e.stderrText(), err
}

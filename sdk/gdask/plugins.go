package gdask

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/internal/stdstreams"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// A WorkerPlugin is code that runs on every worker alongside its tasks. See package hook
// for optional methods it can implement. Each worker creates its own instance by calling
// a registered function:
//
//	var newCache = gdask.Func[gdask.WorkerPlugin]("cache", func(size int) gdask.WorkerPlugin { return &cache{size} })
//
//	err := c.Admin().RegisterWorkerPlugin(ctx, newCache, gdask.PluginOptions{}, 100)
type WorkerPlugin = hook.WorkerPlugin

// A NannyPlugin is code that runs in every nanny, the process that starts and supervises
// a worker. See package hook for optional methods it can implement. It is created the
// same way as a [WorkerPlugin].
type NannyPlugin = hook.NannyPlugin

// A SchedulerPlugin is code that runs in the scheduler. See package hook for optional
// methods, which the scheduler calls when tasks, workers or clients change. It is created
// the same way as a [WorkerPlugin].
type SchedulerPlugin = hook.SchedulerPlugin

// PluginOptions controls how a plugin is registered.
type PluginOptions struct {
	// Name is the plugin's name. It defaults to the name of the function that creates the
	// plugin. A plugin replaces any existing plugin with the same name.
	Name string

	// Idempotent makes registration a no-op if a plugin with the same name exists.
	Idempotent bool
}

// RegisterWorkerPlugin starts a plugin on all current and future workers. Each worker
// creates the plugin by calling f with args. The returned error joins the errors from all
// workers.
func (a Admin) RegisterWorkerPlugin(ctx context.Context, f *Function[WorkerPlugin], o PluginOptions, args ...any) error {
	return register(ctx, a.c, "worker", f, o, args)
}

// RegisterNannyPlugin starts a plugin in all current and future nannies.
func (a Admin) RegisterNannyPlugin(ctx context.Context, f *Function[NannyPlugin], o PluginOptions, args ...any) error {
	return register(ctx, a.c, "nanny", f, o, args)
}

// RegisterSchedulerPlugin starts a plugin in the scheduler, which must be running the
// same executable as the caller.
func (a Admin) RegisterSchedulerPlugin(
	ctx context.Context, f *Function[SchedulerPlugin], o PluginOptions, args ...any,
) error {
	return register(ctx, a.c, "scheduler", f, o, args)
}

func register[P any](ctx context.Context, c *Client, kind string, f *Function[P], o PluginOptions, args []any) error {
	fields, err := f.encodeCall(hook.PluginField, args)
	if err != nil {
		return err
	}

	if o.Name == "" {
		o.Name = f.name
	}

	fields = append(fields, "name", o.Name, "idempotent", o.Idempotent)
	reply, err := c.client.Call(ctx, "register_"+kind+"_plugin", fields...)
	if err == nil {
		err = runErrorsOf(reply)
	}
	if err != nil {
		return fmt.Errorf("gdask: %s plugin %q: %w", kind, o.Name, err)
	}

	if kind != "scheduler" {
		c.client.UploadPluginProgram(ctx, f.programID())
	}
	return nil
}

func (a Admin) unregister(ctx context.Context, kind, name string) error {
	reply, err := a.c.client.Call(ctx, "unregister_"+kind+"_plugin", "name", name, "gdask", true)
	if err != nil {
		return err
	}
	return runErrorsOf(reply)
}

// runErrorsOf joins the errors in a map of worker or nanny responses keyed by address. It
// returns nil for the scheduler's own response, which is not a map.
func runErrorsOf(replies wire.Opaque) error {
	if msgp.NextType(replies.Raw) != msgp.MapType {
		return nil
	}

	var errs []error
	err := replies.Each(func(address string, reply wire.Opaque) {
		errs = append(errs, runError(address, reply))
	})
	return errors.Join(append(errs, err)...)
}

// UnregisterWorkerPlugin stops the named plugin on all workers. It fails if there is no
// such plugin.
func (a Admin) UnregisterWorkerPlugin(ctx context.Context, name string) error {
	return a.unregister(ctx, "worker", name)
}

// UnregisterNannyPlugin stops the named plugin in all nannies. It fails if there is no
// such plugin.
func (a Admin) UnregisterNannyPlugin(ctx context.Context, name string) error {
	return a.unregister(ctx, "nanny", name)
}

// UnregisterSchedulerPlugin stops the named plugin in the scheduler. It fails if there is
// no such plugin.
func (a Admin) UnregisterSchedulerPlugin(ctx context.Context, name string) error {
	return a.unregister(ctx, "scheduler", name)
}

// MetricFunc registers a custom worker metric. Workers call fn before each heartbeat. It
// must take no parameters other than an optional context, and return a value and
// optionally an error. The metric is reported only by workers that run this executable
// themselves, not by those that start it as a program host.
//
// The values are available from [Admin.SchedulerInfo]. Numeric values are also exported
// at the worker's and the scheduler's /metrics endpoints, with characters that are
// invalid in Prometheus names replaced by underscores.
func MetricFunc(name string, fn any) { registerTelemetry(hook.MetricPrefix, name, fn) }

// InfoFunc registers a function whose result is added to each worker's description in
// [Admin.SchedulerInfo]. Workers call it once, at startup. The requirements for fn are
// the same as for [MetricFunc].
func InfoFunc(name string, fn any) { registerTelemetry(hook.StartupPrefix, name, fn) }

func registerTelemetry(prefix, name string, fn any) {
	f, err := addFunction(prefix+name, fn)
	if err == nil && (f.NumIn() > 0 || f.Result() == nil) {
		err = fmt.Errorf("gdask: %q has invalid signature %s: metric and info functions must take no parameters other "+
			"than a context and must return a value", prefix+name, f.Signature())
	}
	if err != nil {
		registrationErrors.add(err)
	}
}

// Built-in plugins, registered in every program that imports this package.
var (
	environPlugin = Func[NannyPlugin]("gdask.environ", func(env map[string]string) NannyPlugin { return &environ{env} })
	outputPlugin  = Func[WorkerPlugin]("gdask.forward-output", func() WorkerPlugin { return &outputForwarder{} })
)

// Names of the plugins registered by [Admin.SetEnviron] and [Admin.ForwardOutput].
// Unregister a plugin to undo the corresponding call.
const (
	EnvironPlugin       = "environ"
	ForwardOutputPlugin = "forward-output"
)

// SetEnviron sets environment variables in all current and future worker processes. It
// restarts the workers, which first copy their results to other workers. Each call
// replaces the variables set by the previous one.
func (a Admin) SetEnviron(ctx context.Context, env map[string]string) error {
	return a.RegisterNannyPlugin(ctx, environPlugin, PluginOptions{Name: EnvironPlugin}, env)
}

// ForwardOutput makes all clients print whatever functions in worker processes write to
// os.Stdout and os.Stderr. The program or command that runs the workers shows that output
// either way. ForwardOutput fails if the workers share a process with other parts of the
// program.
func (a Admin) ForwardOutput(ctx context.Context) error {
	return a.RegisterWorkerPlugin(ctx, outputPlugin, PluginOptions{Name: ForwardOutputPlugin, Idempotent: true})
}

// environ is the plugin behind SetEnviron.
type environ struct{ env map[string]string }

var _ hook.NannyRestart = (*environ)(nil)

func (e *environ) Setup(_ context.Context, n hook.Nanny) error {
	for name, value := range e.env {
		n.Setenv(name, value)
	}
	n.Logger().Info("worker environment changed", "variables", slices.Sorted(maps.Keys(e.env)))
	return nil
}

func (e *environ) Teardown(_ context.Context, n hook.Nanny) error {
	for name := range e.env {
		n.Unsetenv(name)
	}
	return nil
}

// Restart returns true because the variables only take effect in a new process.
func (e *environ) Restart() bool { return true }

// outputForwarder is the plugin behind ForwardOutput.
type outputForwarder struct {
	streams [2]*stdstreams.Redirection
}

func (f *outputForwarder) Setup(ctx context.Context, w hook.Worker) error {
	// Only redirect output in dedicated worker or scheduler processes, never in the
	// user's own program.
	if os.Getenv(pluginhandshake.CookieEnv) == "" && !hosting.IsProgramHost() {
		return errors.New("cannot forward output: the worker shares its process with other parts of the program; " +
			"use worker processes")
	}

	for i, stream := range []**os.File{&os.Stdout, &os.Stderr} {
		s, err := forwardStream(w, stream, i+1)
		if err != nil {
			return errors.Join(err, f.Teardown(ctx, w))
		}
		f.streams[i] = s
	}
	return nil
}

// forwardedProgram is the event field that identifies the program that printed a
// forwarded line. Clients that already show that program's output skip the line.
const forwardedProgram = "gdask_program"

// forwardStream publishes each line written to stream. The number is 1 for stdout and 2
// for stderr.
func forwardStream(w hook.Worker, stream **os.File, number int) (*stdstreams.Redirection, error) {
	id := ""
	if hosting.IsProgramHost() {
		id, _ = program.Self() // on error, clients may show lines twice
	}

	return stdstreams.Redirect(stream, func(line string) {
		// Without a scheduler, the line is only printed locally.
		_ = w.LogEvent(topicPrint, map[string]any{
			"args":           []any{line},
			"sep":            " ",
			"end":            "",
			"file":           number,
			"flush":          true,
			forwardedProgram: id,
		})
	})
}

func (f *outputForwarder) Teardown(context.Context, hook.Worker) error {
	for _, s := range f.streams {
		if s != nil {
			s.Close()
		}
	}
	f.streams = [2]*stdstreams.Redirection{}
	return nil
}

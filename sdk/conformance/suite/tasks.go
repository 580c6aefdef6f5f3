package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/wire"
)

// taskRules check the worker and how it runs tasks.
var taskRules = []rule{
	{
		name:  "worker/registers",
		check: with((*env).startWithWorker, checkRegisters),
		reason: "the worker must register with the name and slot count it was started with, the runtimes in the class's " +
			"description (it may omit python), and a reachable address",
		hint: "send register-worker with name, nthreads, address and runtimes",
	},
	{
		name:    "worker/heartbeats",
		applies: startsWorkers,
		check:   with((*env).startWithWorker, checkHeartbeats),
		reason:  "the worker must send heartbeats, or the scheduler considers it dead",
		hint:    "call heartbeat_worker at the interval given in the scheduler's responses",
	},
	{
		name:  "worker/tasks",
		check: checkTasks,
		reason: "each of many tasks must finish with its own result, or fail with an error that names the function " +
			"that the worker does not have",
		hint: "in Execute, return the result of Task.Run for the same task; without the SDK, respond to every " +
			"compute-task with task-finished or task-erred, including its key and run_id",
	},
	{
		name:  "worker/error",
		check: checkError,
		reason: "a task that fails or panics must be reported as task-erred with its message, and the " +
			"worker must keep running",
		hint: "in Execute, return or wrap the error of Task.Run; without the SDK, send task-erred with " +
			"exception and exception_text",
	},
	{
		name:   "worker/cancel",
		check:  checkCancel,
		reason: "free-keys must stop a running task and free its slot for the next one",
		hint:   "in Execute, pass ctx to Task.Run; without the SDK, stop whatever is running the task on free-keys",
	},
	{
		name:   "worker/result",
		check:  checkResult,
		reason: "a result must be kept and returned unchanged for every get_data request from a peer",
		hint:   "keep results until free-keys releases them, and handle get_data",
	},
	{
		name:  "worker/dependency",
		check: checkDependency,
		reason: "before running a task, the worker must fetch its dependencies from the peers that the " +
			"scheduler lists in who_has",
		hint: "send get_data to the first address in who_has, and then try the others",
	},
	{
		name:   "worker/large",
		check:  checkLarge,
		reason: "a 16 MiB result must transfer to a peer just like a small one",
		hint:   "send data in comm protocol frames, not over the control connection",
	},
	{
		name:  "worker/python",
		check: with((*env).startWithWorker, checkPython),
		reason: "a worker that offers the python runtime must run Dask tasks, and deliver their results and " +
			"exceptions unchanged",
		hint: "in Execute, return the result and error of Task.Run for Python tasks too, without decoding the " +
			"value; if the class cannot run them, limit it with worker.Runtimes",
	},
	{
		name:    "worker/close",
		applies: startsWorkers,
		check:   with((*env).startWithWorker, checkClose),
		reason: "the scheduler's close message must stop the worker: its stream closes, and the " +
			"plugin no longer lists it",
		hint: "stop the worker when \"close\" arrives, but keep the process running until the host stops it",
	},
	{
		name:    "worker/comes-back",
		applies: startsWorkers,
		check:   with((*env).startWithWorker, checkReconnects),
		reason:  "a worker that loses its connection must either register again under the same name or exit",
		hint:    "register again and report the held results, or stop the worker and report it as exited",
	},
}

func checkRegisters(ctx context.Context, _ *env, p *pluginWithWorker) error {
	d, err := p.description(ctx)
	if err != nil {
		return err
	}

	var errs []error

	// A class cannot always know in advance whether its workers will offer Python.
	got := p.session.runtimes()
	isUnlisted := func(name string) bool { return !slices.Contains(d.Runtimes, name) }
	isMissing := func(name string) bool { return name != pythonRuntime && !slices.Contains(got, name) }
	if slices.ContainsFunc(got, isUnlisted) || slices.ContainsFunc(d.Runtimes, isMissing) {
		errs = append(errs, fmt.Errorf("the worker registered with runtimes %q, but the description lists %q",
			got, d.Runtimes))
	}

	if p.session.reg.NThreads != 1 {
		errs = append(errs, fmt.Errorf("the worker registered with %d slots, want 1", p.session.reg.NThreads))
	}

	call, cancel := withTimeout(ctx, "the worker to respond at its address")
	defer cancel()

	if err := p.scheduler.pool.Call(call, p.session.reg.Address, &wire.UnknownMsg{Name: "identity"}, nil); err != nil {
		errs = append(errs, fmt.Errorf("the worker registered with address %q but does not respond there: %w",
			p.session.reg.Address, err))
	}

	return errors.Join(errs...)
}

func checkHeartbeats(ctx context.Context, _ *env, p *pluginWithWorker) error {
	n := 0
	_, err := p.session.heartbeats.find(ctx, "the third heartbeat", func(*wire.HeartbeatWorker) bool {
		n++
		return n == 3
	})
	return err
}

// manyTasks is the number of tasks that checkTasks submits in one burst.
const manyTasks = 200

func checkTasks(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}

	for _, name := range p.session.runtimes() {
		if name != s.Runtime && name != pythonRuntime && name != command.Runtime {
			e.logf("no tasks were sent for the runtime %s; a Go test can select the tasks with Program.Specs", name)
		}
	}

	for i := range manyTasks {
		spec := s.Quick
		if s.own { // distinct results reveal a class that mixes them up
			if spec, err = encodeCall(echoName, int64(i)); err != nil {
				return err
			}
		}

		if err := p.session.compute(fmt.Sprint("many-", i), s.Runtime, spec); err != nil {
			return err
		}
	}

	for i := range manyTasks {
		key := fmt.Sprint("many-", i)
		switch {
		case !s.canRun:
			err = p.session.waitForRefusal(ctx, key, echoName)
		case s.own:
			err = wantResult(ctx, p.session, key, int64(i))
		default:
			err = p.session.waitFinished(ctx, key)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// waitForRefusal waits for a task to fail with an error that names the function.
func (w *session) waitForRefusal(ctx context.Context, key, function string) error {
	text, err := w.waitFailed(ctx, key)
	if err != nil {
		return err
	}
	if !strings.Contains(text, function) {
		return fmt.Errorf("task %s failed with %q, which does not name the function %s", key, shorten(text), function)
	}
	return nil
}

func checkError(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}
	if err := p.session.compute("fails", s.Runtime, s.Fail); err != nil {
		return err
	}

	text, err := p.session.waitFailed(ctx, "fails")
	if err != nil {
		return err
	}

	want := failText
	if !s.canRun {
		want = failName // the error must name the missing function
	}
	if s.Runtime == "go" && !strings.Contains(text, want) {
		return fmt.Errorf("error is %q, want it to contain %q", shorten(text), want)
	}

	if text == "" {
		return errors.New("task-erred has neither exception nor exception_text")
	}

	if s.Runtime == "go" && s.canRun {
		spec, err := encodeCall(panicName, "deliberate panic")
		if err != nil {
			return err
		}
		if err := p.session.compute("panics", s.Runtime, spec); err != nil {
			return err
		}

		if text, err = p.session.waitFailed(ctx, "panics"); err != nil {
			return err
		}
		if !strings.Contains(text, "deliberate panic") {
			return fmt.Errorf("the error of a task that panicked is %q, want it to contain the panic's message",
				shorten(text))
		}
	}

	return p.health(ctx)
}

func checkCancel(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}
	if !s.canRun {
		return nil // startWithSpecs has logged why
	}
	if len(s.Wait.Raw) == 0 {
		return fmt.Errorf("%w: no blocking run spec was provided", errNotChecked)
	}

	if err := p.session.compute("waits", s.Runtime, s.Wait); err != nil {
		return err
	}
	if err := p.session.waitRunning(ctx, "waits"); err != nil {
		return err
	}
	if err := p.session.compute("next", s.Runtime, s.Quick); err != nil {
		return err
	}
	if err := p.session.send(&wire.FreeKeys{Keys: []wire.Key{wire.StrKey("waits")}, StimulusID: "suite"}); err != nil {
		return err
	}

	return p.session.waitFinished(ctx, "next")
}

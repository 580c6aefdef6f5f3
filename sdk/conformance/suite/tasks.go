package suite

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// taskRules check the worker and how it runs tasks.
var taskRules = []rule{
	{name: "worker/registers", check: with((*env).startWithWorker, checkRegisters),
		why: "the worker must register with the name and slot count it was started with, the runtimes in the class's " +
			"description, and a reachable address",
		remedy: "send register-worker with name, nthreads, address and runtimes"},
	{name: "worker/heartbeats", check: with((*env).startWithWorker, checkHeartbeats),
		why:    "the worker must send heartbeats, or the scheduler considers it dead",
		remedy: "call heartbeat_worker at the interval given in the scheduler's responses"},
	{name: "worker/tasks", check: checkTasks,
		why:    "each of many tasks must either finish, or fail with an error that names the function that the worker does not have",
		remedy: "respond to every compute-task with task-finished or task-erred, including its key and run_id"},
	{name: "worker/error", check: checkError,
		why:    "a task that fails or panics must be reported as task-erred with its message, and the worker must keep running",
		remedy: "catch errors raised by tasks and send task-erred with exception and exception_text"},
	{name: "worker/cancel", check: checkCancel,
		why:    "free-keys must stop a running task and free its slot for the next one",
		remedy: "on free-keys, cancel the task's context or stop whatever is running it"},
	{name: "worker/result", check: checkResult,
		why:    "a result must be kept and returned unchanged for every get_data request from a peer",
		remedy: "keep results until free-keys releases them, and handle get_data"},
	{name: "worker/dependency", check: checkDependency,
		why:    "before running a task, the worker must fetch its dependencies from the peers that the scheduler lists in who_has",
		remedy: "send get_data to the first address in who_has, and then try the others"},
	{name: "worker/large", check: checkLarge,
		why:    "a 16 MiB result must transfer to a peer just like a small one",
		remedy: "send data in comm protocol frames, not over the control connection"},
	{name: "worker/close", check: with((*env).startWithWorker, checkClose),
		why:    "the scheduler's close message must stop the worker: its stream closes, and the plugin no longer lists it",
		remedy: "stop the worker when \"close\" arrives, but keep the process running until the host stops it"},
	{name: "worker/comes-back", check: with((*env).startWithWorker, checkComesBack),
		why:    "a worker that loses its connection must either register again under the same name or exit",
		remedy: "register again and report the held results, or stop the worker and report it as exited"},
}

// knownSpecs holds the tasks for a class, and whether its workers can run them. Workers
// that cannot must reject them with an error that names the function.
type knownSpecs struct {
	*Specs
	canRun bool
}

// NotChecked is the prefix of the note logged by a case that had nothing to check.
const NotChecked = "not checked"

// errNoSpecs indicates that the suite has no tasks for the class, as is the case for
// classes in other languages. Cases that need tasks log a note and check nothing.
var errNoSpecs = errors.New(NotChecked)

// findSpecs determines which tasks the worker can run. It returns errNoSpecs if the suite
// has none for it.
func (e *env) findSpecs(ctx context.Context, p *pluginWithWorker) (knownSpecs, error) {
	if s := e.program.Specs; s != nil {
		return knownSpecs{s, true}, nil
	}
	s, err := goSpecs()
	if err != nil {
		return knownSpecs{}, err
	}
	d, err := p.description(ctx)
	if err != nil {
		return knownSpecs{}, err
	}
	if len(d.Runtimes) > 0 && !slices.Contains(d.Runtimes, "go") {
		return knownSpecs{}, fmt.Errorf("%w: the plugin's workers support the runtime %s, but the suite only has tasks for "+
			"go; a Go test can provide others in Program.Specs",
			errNoSpecs, strings.Join(d.Runtimes, ", "))
	}
	if !slices.Contains(p.session.reg.Runtimes, "go") {
		return knownSpecs{}, fmt.Errorf("the worker's runtimes are %q, but the suite only has run specs for \"go\"; set "+
			"Program.Specs for other runtimes", p.session.reg.Runtimes)
	}
	if err := p.session.compute("probe", "go", s.Quick); err != nil {
		return knownSpecs{}, err
	}
	m, err := p.session.waitForResult(ctx, "probe")
	if err != nil {
		return knownSpecs{}, err
	}
	erred, ok := m.(*wire.TaskErred)
	if !ok {
		return knownSpecs{s, true}, nil
	}
	if text := failureText(erred); !strings.Contains(text, echoName) {
		return knownSpecs{}, fmt.Errorf("calling the unknown function %q failed with %q, which does not name the function", echoName, shorten(text))
	}
	e.logf("the class does not register the suite's functions (suite.RegisterFunctions), so the suite only checks that tasks are rejected")
	return knownSpecs{s, false}, nil
}

// startWithSpecs calls startWithWorker and then findSpecs.
func (e *env) startWithSpecs(ctx context.Context) (*pluginWithWorker, knownSpecs, error) {
	p, err := e.startWithWorker(ctx)
	if err != nil {
		return nil, knownSpecs{}, err
	}
	s, err := e.findSpecs(ctx, p)
	return p, s, err
}

func checkRegisters(ctx context.Context, _ *env, p *pluginWithWorker) error {
	d, err := p.description(ctx)
	if err != nil {
		return err
	}
	var errs []error
	got := slices.Sorted(slices.Values(p.session.reg.Runtimes))
	if len(got) == 0 { // Dask workers omit the field
		got = []string{"python"}
	}
	if want := slices.Sorted(slices.Values(d.Runtimes)); !slices.Equal(got, want) {
		errs = append(errs, fmt.Errorf("the worker registered with runtimes %q, but the description lists %q", got, want))
	}
	if p.session.reg.NThreads != 1 {
		errs = append(errs, fmt.Errorf("the worker registered with %d slots, want 1", p.session.reg.NThreads))
	}
	call, cancel := withTimeout(ctx, "the worker to respond at its address")
	defer cancel()
	if err := p.scheduler.pool.Call(call, p.session.reg.Address, &wire.UnknownMsg{Name: "identity"}, nil); err != nil {
		errs = append(errs, fmt.Errorf("the worker registered with address %q but does not respond there: %w", p.session.reg.Address, err))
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
	for i := range manyTasks {
		if err := p.session.compute(fmt.Sprint("many-", i), s.Runtime, s.Quick); err != nil {
			return err
		}
	}
	for i := range manyTasks {
		key := fmt.Sprint("many-", i)
		if s.canRun {
			err = p.session.waitFinished(ctx, key)
		} else {
			err = p.session.waitForRefusal(ctx, key, echoName)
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
	if err == nil && !strings.Contains(text, function) {
		err = fmt.Errorf("task %s failed with %q, which does not name the function %s", key, shorten(text), function)
	}
	return err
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
		if err := p.session.waitForRefusal(ctx, "panics", "deliberate panic"); err != nil {
			return err
		}
	}
	return p.health(ctx)
}

func checkCancel(ctx context.Context, e *env) error {
	p, s, err := e.startWithSpecs(ctx)
	if err != nil {
		return err
	}
	if !s.canRun || len(s.Wait.Raw) == 0 {
		e.logf("cancellation was not checked: no blocking run spec was provided")
		return nil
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

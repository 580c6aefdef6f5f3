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
		why:    "the worker registers with the name and slots that it was started with, the runtimes that the class describes, and an address at which it answers",
		remedy: "send register-worker with name, nthreads, address and runtimes"},
	{name: "worker/heartbeats", check: with((*env).startWithWorker, checkHeartbeats),
		why:    "the worker sends heartbeats; without them its scheduler takes it for dead",
		remedy: "call heartbeat_worker at the interval that the scheduler's answers name"},
	{name: "worker/tasks", check: checkTasks,
		why:    "each of many tasks ends exactly as asked: finished, or erred with an error that names the function that the worker does not have",
		remedy: "answer every compute-task with task-finished or task-erred, with its key and run_id"},
	{name: "worker/error", check: checkError,
		why:    "a failing task comes back as task-erred with its text, a panic too; the worker lives on",
		remedy: "catch what tasks throw and send it as task-erred with exception and exception_text"},
	{name: "worker/cancel", check: checkCancel,
		why:    "free-keys ends a running task and frees its slot for the next one",
		remedy: "cancel the task's context, or end what runs it, when free-keys names it"},
	{name: "worker/result", check: checkResult,
		why:    "a result is kept and given to a peer that asks with get_data, unchanged, as often as it asks",
		remedy: "keep results until free-keys names them; answer get_data"},
	{name: "worker/dependency", check: checkDependency,
		why:    "the worker fetches what a task depends on from the peer that the scheduler names in who_has, before it runs the task",
		remedy: "ask with get_data at the first address of who_has, then at the others"},
	{name: "worker/large", check: checkLarge,
		why:    "a result of 16 MiB goes to a peer like a small one",
		remedy: "send data in frames of the comm protocol, not over the control connection"},
	{name: "worker/close", check: with((*env).startWithWorker, checkClose),
		why:    "the scheduler's close ends the worker: its stream ends, and the plugin lists it no more",
		remedy: "leave when \"close\" comes; the process stays, its host decides about that"},
	{name: "worker/comes-back", check: with((*env).startWithWorker, checkComesBack),
		why:    "a worker whose connection broke joins again with the same name, or ends",
		remedy: "register again with what is held, or end the worker and report it as exited"},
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
		return knownSpecs{}, fmt.Errorf("%w: its workers run tasks of the runtime %s, and the suite has only those of go; a Go test can give others in Program.Specs",
			errNoSpecs, strings.Join(d.Runtimes, ", "))
	}
	if !slices.Contains(p.session.reg.Runtimes, "go") {
		return knownSpecs{}, fmt.Errorf("the worker's runtimes are %q; the suite has run specs for \"go\" only, give Program.Specs for others", p.session.reg.Runtimes)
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
		return knownSpecs{}, fmt.Errorf("a call of the function %q, which the worker does not have, fails with %q, which does not name it", echoName, shorten(text))
	}
	e.logf("the class does not have the functions of the suite (suite.RegisterFunctions): tasks are checked by how they are refused")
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
		errs = append(errs, fmt.Errorf("it registers with the runtimes %q, the description says %q", got, want))
	}
	if p.session.reg.NThreads != 1 {
		errs = append(errs, fmt.Errorf("it registers with %d slots, started with 1", p.session.reg.NThreads))
	}
	call, cancel := withTimeout(ctx, "the answer of the worker at its address")
	defer cancel()
	if err := p.scheduler.pool.Call(call, p.session.reg.Address, &wire.UnknownMsg{Name: "identity"}, nil); err != nil {
		errs = append(errs, fmt.Errorf("it registers with the address %q, at which it does not answer: %w", p.session.reg.Address, err))
	}
	return errors.Join(errs...)
}

func checkHeartbeats(ctx context.Context, _ *env, p *pluginWithWorker) error {
	n := 0
	_, err := p.session.heartbeats.find(ctx, "third heartbeat", func(*wire.HeartbeatWorker) bool {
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
		return fmt.Errorf("the error came back as %q, want %q in it", shorten(text), want)
	}
	if text == "" {
		return errors.New("task-erred has neither an exception nor its text")
	}
	if s.Runtime == "go" && s.canRun {
		spec, err := encodeCall(panicName, "wanted panic")
		if err != nil {
			return err
		}
		if err := p.session.compute("panics", s.Runtime, spec); err != nil {
			return err
		}
		if err := p.session.waitForRefusal(ctx, "panics", "wanted panic"); err != nil {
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
		e.logf("no run spec that waits is given; cancelling was not checked")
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

package suite

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// classRules check what a class does around its tasks.
var classRules = []rule{
	{
		name:  "class/secede",
		check: checkSecede,
		reason: "a task that has seceded to wait for other tasks must not keep them from running, or every " +
			"program with nested tasks deadlocks",
		hint: "if Execute holds something for the task, such as a license, release it when the task secedes and " +
			"take it again when it rejoins: use Task.OnSecede in Go, or task.on_secede in Python",
	},
	{
		name:   "class/once",
		check:  checkOnce,
		reason: "when short and slow tasks are mixed, the function of each successful task must be called once",
		hint:   "in Execute, call Task.Run again only after an error",
	},
}

// startWithFunctions starts a worker that can call all of the suite's functions.
func (e *env) startWithFunctions(ctx context.Context) (*session, error) {
	if e.program.Specs != nil {
		return nil, fmt.Errorf("%w: this case needs the suite's Go tasks, which Program.Specs replaces", errNotChecked)
	}

	p, _, err := e.startWithSpecs(ctx)
	if err != nil {
		return nil, err
	}

	// The class's executable may lack this suite's functions.
	if e.program.TaskProgram != "" {
		if p.session.program, err = e.offerProgram(p.scheduler); err != nil {
			return nil, err
		}
	}

	if err := p.session.call("probe-count", countName, -1, time.Duration(0)); err != nil {
		return nil, err
	}

	m, err := p.session.waitForResult(forStartup(ctx), "probe-count")
	if _, refused := m.(*wire.TaskErred); refused {
		return nil, fmt.Errorf("%w: the worker does not run %s", errNotChecked, countName)
	}
	return p.session, err
}

// call sends a task that calls one of the suite's functions.
func (w *session) call(key, function string, args ...any) error {
	spec, err := encodeCall(function, args...)
	if err != nil {
		return err
	}
	return w.compute(key, goRuntime, spec)
}

// secededTasks is meant to exceed the number of licenses or devices that a class has.
const secededTasks = 32

func checkSecede(ctx context.Context, e *env) error {
	w, err := e.startWithFunctions(ctx)
	if err != nil {
		return err
	}

	for i := range secededTasks {
		key := fmt.Sprint("parent-", i)
		if err := w.call(key, secedeName, i, false); err != nil {
			return err
		}
		if err := w.waitSeceded(ctx, key); err != nil {
			return fmt.Errorf("with %d seceded tasks on the worker: %w", i, err)
		}
	}

	// The second task shows that the first has given back what it took to rejoin.
	for i := range 2 {
		key := fmt.Sprint("rejoins-", i)
		if err := w.call(key, secedeName, i, true); err != nil {
			return err
		}
		if err := w.waitFinished(ctx, key); err != nil {
			return fmt.Errorf("a task that secedes and rejoins: %w", err)
		}
	}
	return nil
}

func (w *session) waitSeceded(ctx context.Context, key string) error {
	m, err := w.messages.find(ctx, "task "+key+" to start and secede", func(m wire.Msg) bool {
		switch m := m.(type) {
		case *wire.LongRunning:
			return m.Key == wire.StrKey(key)
		case *wire.TaskErred:
			return m.Key == wire.StrKey(key)
		}
		return false
	})

	if erred, ok := m.(*wire.TaskErred); ok {
		return fmt.Errorf("task %s failed: %s", key, failureText(erred))
	}
	return err
}

// The mix has enough short tasks before each slow one for workers to group them.
const (
	mixedTasks = 400
	slowEvery  = 130
	slowTask   = 30 * time.Millisecond
)

func checkOnce(ctx context.Context, e *env) error {
	w, err := e.startWithFunctions(ctx)
	if err != nil {
		return err
	}

	for i := range mixedTasks {
		var duration time.Duration
		if (i+1)%slowEvery == 0 {
			duration = slowTask
		}
		if err := w.call(fmt.Sprint("mixed-", i), countName, i, duration); err != nil {
			return err
		}
	}

	for i := range mixedTasks {
		if err := w.waitFinished(ctx, fmt.Sprint("mixed-", i)); err != nil {
			return err
		}
	}

	if err := w.call("total", countName, mixedTasks, time.Duration(0)); err != nil {
		return err
	}
	if err := w.waitFinished(ctx, "total"); err != nil {
		return err
	}

	encoded, err := w.value(ctx, "total")
	if err != nil {
		return err
	}

	const tasks = mixedTasks + 2 // with the probe and the total
	total, err := task.DecodeValue(encoded, reflect.TypeFor[int64]())
	if calls, _ := total.(int64); calls > tasks {
		return fmt.Errorf("%d tasks called their function %d times", tasks, calls)
	}
	return err
}

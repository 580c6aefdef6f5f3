package suite

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/wire"
)

// checkPython sends Dask tasks to the worker. It is a single case because starting Python
// takes longer than all other cases together.
func checkPython(ctx context.Context, e *env, p *pluginWithWorker) error {
	if have := p.session.runtimes(); !slices.Contains(have, pythonRuntime) {
		return fmt.Errorf("%w: no Python tasks were sent, because the worker supports only %s",
			errNotChecked, strings.Join(have, ", "))
	}

	checks := []func(context.Context, *session) error{checkPythonResults, checkPythonDependencies, checkPythonException}
	for _, check := range checks {
		if err := check(forStartup(ctx), p.session); err != nil {
			return e.explainPython(ctx, p.scheduler, err)
		}
	}
	return p.health(ctx)
}

// explainPython returns the error of the Python case, given that of one of its tasks. A
// class is not to blame if this machine has no usable interpreter.
func (e *env) explainPython(ctx context.Context, s *scheduler, err error) error {
	reason := s.withdrawn.Load()
	if reason == nil {
		return err
	}

	environ := e.taskEnvironment()
	python := lookup(environ, interpreter.PythonEnv)
	if _, err := interpreter.Find(ctx, python, interpreter.WorkerKey, environ); err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: no Python tasks were run: %w", errNotChecked, err)
	}
	return fmt.Errorf("the worker could not start Python: %s", *reason)
}

func checkPythonResults(ctx context.Context, w *session) error {
	const tasks = 20
	for i := range tasks {
		key := fmt.Sprint("square-", i)
		if err := w.computePython(key, pickle.Class("operator", "mul"), "", pickle.Int(i), pickle.Int(i)); err != nil {
			return err
		}
	}

	for i := range tasks {
		if err := wantResult(ctx, w, fmt.Sprint("square-", i), int64(i*i)); err != nil {
			return err
		}
	}
	return nil
}

// checkPythonDependencies passes values that Go has no types for to a second task, which
// reveals whether they survived Execute.
func checkPythonDependencies(ctx context.Context, w *session) error {
	calls := []struct{ module, function, repr string }{
		{module: "builtins", function: "divmod", repr: "(3, 1)"},
		{module: "fractions", function: "Fraction", repr: "Fraction(7, 2)"},
	}

	for _, c := range calls {
		function := pickle.Class(c.module, c.function)
		if err := w.computePython(c.function, function, "", pickle.Int(7), pickle.Int(2)); err != nil {
			return err
		}
		if err := w.waitFinished(ctx, c.function); err != nil {
			return err
		}

		key := "repr-of-" + c.function
		if err := w.computePython(key, pickle.Class("builtins", "repr"), c.function); err != nil {
			return err
		}
		if err := wantResult(ctx, w, key, c.repr); err != nil {
			return err
		}
	}

	return nil
}

func checkPythonException(ctx context.Context, w *session) error {
	if err := w.computePython("raises", pickle.Class("builtins", "int"), "", pickle.Text(failText)); err != nil {
		return err
	}

	text, err := w.waitFailed(ctx, "raises")
	if err == nil && (!strings.Contains(text, "ValueError") || !strings.Contains(text, failText)) {
		err = fmt.Errorf("the task raised a ValueError with %q, but the worker reported %q", failText, shorten(text))
	}
	return err
}

// computePython sends a Dask task that calls function with args, followed by the result
// of dependency unless that is empty. The worker must already hold that result.
func (w *session) computePython(key string, function pickle.Value, dependency string, args ...pickle.Value) error {
	const module = "dask._task_spec"
	args = append([]pickle.Value{pickle.Text(key), function}, args...)

	var inputs []wire.KeyAddress
	if dependency != "" {
		args = append(args, pickle.Call(module, "TaskRef", pickle.Text(dependency)))
		inputs = append(inputs, wire.KeyAddress{Key: wire.StrKey(dependency), Addresses: []string{w.reg.Address}})
	}

	header := msgp.AppendMapHeader(nil, 2)
	header = msgp.AppendBytes(msgp.AppendString(header, "pickled-obj"), pickle.Call(module, "Task", args...).Bytes())
	header = msgp.AppendInt(msgp.AppendString(header, "num-sub-frames"), 0)

	placeholder := msgp.AppendMapHeader(nil, 1)
	placeholder = msgp.AppendInt(msgp.AppendString(placeholder, "__Pickled__"), 0)
	spec := wire.Opaque{Raw: placeholder, Frames: [][]byte{header}}

	// The runtime is empty because Dask workers reject that field.
	return w.compute(key, "", spec, inputs...)
}

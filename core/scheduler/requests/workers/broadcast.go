package workers

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/message"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/core/scheduler/state/runtimes"
	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/wire/actorcall"
)

var broadcastHandlers = request.Handlers{
	"broadcast": broadcast,
	"proxy":     proxy,
}

// diagnostics are the operations that do not wait for absent workers.
var diagnostics = []string{"call_stack", "dump_state", "get_logs", "get_story", "identity", "profile", "versions", wire.RunningOp}

// broadcast sends a message to multiple workers and returns their responses.
func broadcast(c *request.Call) (any, error) {
	m, err := forwardedMessage(c)
	if err != nil {
		return nil, err
	}

	defer c.CancelOnDisconnect()()

	scope, err := newScope(c, m)
	if err != nil {
		return nil, err
	}
	defer scope.reservation.Release()

	find := c.AwaitTargets
	if slices.Contains(diagnostics, m.Name) {
		find = c.CurrentTargets
	}

	targets, err := c.TargetsFromFields(func(names []string, nanny bool) ([]request.Target, error) {
		return find(scope.withSuccessors(names), nanny)
	})
	if err != nil {
		return nil, err
	}

	toAll := !c.Has("workers") && !c.Has("hosts")
	if m.Name == "run" && toAll {
		targets = filterByLanguage(targets, m)
	}
	if scope.applies && toAll {
		targets, err = scope.filter(targets, m)
		if err != nil {
			return nil, err
		}
	}

	if toAll && len(targets) > 0 {
		first := targets[0]
		targets = slices.DeleteFunc(targets, func(t request.Target) bool { return t.Standby && t.NeedsPython(m) })
		if len(targets) == 0 && c.Text("on_error") != "ignore" {
			return nil, first.RejectPython(m)
		}
	}

	if m.Name == "versions" && c.FromDask() {
		// Otherwise Client.get_versions(check=True) would report every package as missing
		// on workers that have only Go.
		if targets, err = c.StartPython(targets); err != nil {
			return nil, err
		}
	}

	if err := scope.recordRun(c, m, targets); err != nil {
		return nil, err
	}

	onError := c.Text("on_error")
	responses, errs := request.ForEach(targets, func(t request.Target) (wire.Opaque, error) {
		if m.Name == wire.RunningOp && !t.Go { // a Dask worker has the same response, but also logs a traceback
			return wire.Opaque{}, nil
		}
		if scope.applies {
			return c.SendScoped(t, m, scope.program)
		}
		return c.Send(c.Ctx, t, m)
	})

	omitted := make([]bool, len(targets))
	if _, callsGo := m.Map.Field(hook.CallField); toAll && !callsGo {
		omitted = withoutPython(c, targets, errs, scope.program)
		if m.Name == "run" && onError != "ignore" && len(errs) > 0 && !slices.Contains(errs, nil) {
			// Dask would report it as a lost connection. ErrClosed would make clients run the function again.
			if missing := c.MissingPython(); missing != nil && !errors.Is(missing, loop.ErrClosed) {
				return nil, missing
			}
		}
	}

	var failures []error
	out := message.OrderedMap{}
	for i, t := range targets {
		switch {
		case omitted[i]:
		case errs[i] == nil:
			out = append(out, message.Entry{t.Name, &responses[i]})
		case onError == "ignore":
		case onError == "return_text": // for gdask clients, which cannot read pickles
			out = append(out, message.Entry{t.Name, message.OrderedMap{{"status", "error"}, {"exception_text", errs[i].Error()}}})
		case onError == "return" || onError == "return_pickle":
			out = append(out, message.Entry{t.Name, returnedError(m, errs[i])})
		case errors.Is(errs[i], request.ErrAbsent):
			failures = append(failures, errs[i])
		default:
			return nil, asCommClosedError(fmt.Errorf("broadcast of %s to %s: %w", m.Name, t.Address, errs[i]), t.Address)
		}
	}

	if len(failures) > 0 {
		return nil, message.PythonError(commClosedError, "broadcast of %s: %v", m.Name, errors.Join(failures...))
	}
	return message.NewResponse(out), nil
}

// returnedError returns the entry for a worker that did not handle a broadcast.
func returnedError(m *wire.UnknownMsg, err error) any {
	// A function that could not be loaded looks like one that failed. Go workers send only a message.
	remote, responded := errors.AsType[*wire.RemoteError](err)
	if responded && m.Name == "run" && !remote.Exception.IsNil() && msgp.NextType(remote.Exception.Raw) != msgp.StrType {
		return message.OrderedMap{
			{"status", "error"}, {"exception", &remote.Exception}, {"exception_text", remote.ExceptionText},
		}
	}
	return new(wire.BytesOpaque(pickle.Error(commClosedError, err.Error())))
}

// filterByLanguage drops the targets that cannot run the language of m's function. If none
// would remain, it keeps them all so that their responses explain the problem.
func filterByLanguage(targets []request.Target, m *wire.UnknownMsg) []request.Target {
	fields, err := message.SplitMap(m.Map)
	able := targets
	switch {
	case err != nil:
	case fields["function"].Raw != nil:
		able = slices.DeleteFunc(slices.Clone(targets), func(t request.Target) bool { return !t.Python })
	case fields[hook.CallField].Raw != nil:
		able = slices.DeleteFunc(slices.Clone(targets), func(t request.Target) bool { return !t.Go })
	}

	if len(able) == 0 {
		return targets
	}
	return able
}

// withoutPython reports which targets rejected a request because they could not start
// the program's Python. Like workers that never supported it, they are left out of the response. If no
// other worker responded, it reports none, so that the client learns the reason.
func withoutPython(c *request.Call, targets []request.Target, errs []error, program wire.PythonProgram) []bool {
	omitted := make([]bool, len(targets))
	if !slices.Contains(errs, nil) || errors.Join(errs...) == nil {
		return omitted
	}

	_ = c.Read(func(l *loop.Loop) { // if the request is cancelled, the errors are reported
		for i, t := range targets {
			_, rejected := errors.AsType[*wire.RemoteError](errs[i])
			w := l.Session().Worker(t.Address)
			if w != nil {
				t = request.ToWorker(w) // it has reported its Python before responding
			}

			isWithdrawn := w != nil && w.Withdrawn[runtimes.Python] != ""
			omitted[i] = rejected && (isWithdrawn || !t.Serves(program))
		}
	})
	return omitted
}

// proxy forwards a message to one worker and returns its response.
func proxy(c *request.Call) (any, error) {
	m, err := forwardedMessage(c)
	if err != nil {
		return nil, err
	}

	defer c.CancelOnDisconnect()()

	targets, err := c.AwaitTargets([]string{c.Text("worker")}, false)
	if err != nil {
		return nil, err
	}
	if len(targets) == 0 {
		// The worker may have just left. Dask actors hang on any other exception class.
		return nil, message.PythonError("OSError", "no worker %q", c.Text("worker"))
	}

	// A caller asks for the identity to learn whether it may repeat its calls, so that must outlast the same faults.
	if m.Name == "actor_execute" || m.Name == "actor_attribute" || m.Name == "identity" {
		response, err := c.CallActor(targets[0], m)

		isInterrupted := err != nil && c.Lifetime.Err() != nil
		switch {
		case isInterrupted && !actorcall.IsRepeatable(m):
			// It looks like an error of the method, because gdask.Client sends failed requests to the next scheduler.
			const text = "the scheduler stopped during this actor call; the method may still have run"
			return actorcall.PythonFailure("OSError", text), nil
		case isInterrupted && c.FromDask(): // gdask.Client gets the worker's reply through the next scheduler
			return nil, message.PythonError(commClosedError, "the scheduler stopped during this actor call: %v", err)
		}

		if refusal, ok := errors.AsType[*wire.RemoteError](err); ok && c.FromDask() && m.Name == "actor_execute" {
			return actorcall.PythonFailure("RuntimeError", refusal.Error()), nil
		}
		return response, asCommClosedError(err, targets[0].Address)
	}

	responses, errs := c.Forward(c.Ctx, targets, m)
	return responses[0], asCommClosedError(errs[0], targets[0].Address)
}

// commClosedError is Dask's exception class for a lost connection, a subclass of OSError.
const commClosedError = "distributed.comm.core.CommClosedError"

// asCommClosedError converts a connection failure to a CommClosedError, so that clients
// can distinguish it from an error returned by the worker.
func asCommClosedError(err error, address string) error {
	if _, responded := errors.AsType[*wire.RemoteError](err); err == nil || responded {
		return err
	}
	return message.PythonError(commClosedError, "worker %s did not respond: %v", address, err)
}

// forwardedMessage extracts the message to forward from the msg field without decoding
// it. If the caller listed the serializers it supports, they are passed on to the worker.
func forwardedMessage(c *request.Call) (*wire.UnknownMsg, error) {
	o := c.Opaque("msg")
	fields, err := message.SplitMap(o)
	if err != nil {
		return nil, fmt.Errorf("field msg: %w", err)
	}

	op := message.Text(fields["op"])
	if op == "" {
		return nil, message.PythonError("ValueError", "forwarded message is missing the op field")
	}

	if c.Has("serializers") && fields["serializers"].Raw == nil {
		n, rest, err := msgp.ReadMapHeaderBytes(o.Raw)
		if err != nil {
			return nil, fmt.Errorf("field msg: %w", err)
		}
		raw := msgp.AppendString(msgp.AppendMapHeader(nil, n+1), "serializers")
		o.Raw = slices.Concat(raw, c.Opaque("serializers").Raw, rest)
	}

	return &wire.UnknownMsg{Name: op, Map: o}, nil
}

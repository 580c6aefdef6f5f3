package engine

import (
	"context"
	"errors"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/state"
)

// changeHostedPlugin handles plugin-add and plugin-remove for plugins that run in a
// program host. It returns false if the plugin belongs to this process.
func (w *Worker) changeHostedPlugin(ctx context.Context, op, name string, request wire.Opaque) (reply any, hosted bool) {
	program, isOther := w.otherProgram(request)

	var err error
	switch {
	case op == "plugin-remove":
		isGo := func(program string) bool { return program != PythonHost }
		reply, hosted, err = w.programs.RemovePlugin(ctx, isGo, name, request)
	case isOther:
		reply, err = w.programs.AddPlugin(ctx, program, name, request)
		hosted = true
	}

	if err != nil {
		return wire.FailureOf(err), hosted
	}
	return reply, hosted
}

// installPlugin sets up a plugin assigned by the scheduler, in the program that defines it.
func (w *Worker) installPlugin(ctx context.Context, name string, constructor []byte, program string) error {
	fields := map[string]any{"name": name, hook.PluginField: constructor, hook.ProgramField: program}
	request, err := wire.OpaqueOf(fields)
	if err != nil {
		return err
	}

	if _, other := w.otherProgram(request); !other {
		_, err = w.plugins.installed.Add(ctx, name, constructor)
		return err
	}

	if w.programs.HasPlugin(program, name) { // installed in an earlier session
		return nil
	}

	reply, err := w.programs.AddPlugin(ctx, program, name, request)
	if err != nil {
		return err
	}
	return pluginError(reply)
}

// pluginError extracts the error, if any, from a process's reply to a plugin setup request.
func pluginError(reply wire.Opaque) error {
	if status, _ := reply.Field("status"); status.Text() != "OK" {
		text, _ := reply.Field("exception_text")
		return errors.New(text.Text())
	}
	return nil
}

// transitionsBody encodes the body of a programhost.OpTransitions request.
func transitionsBody(transitions []state.Transition) wire.Opaque {
	raw := msgp.AppendArrayHeader(nil, uint32(len(transitions)))
	for i := range transitions {
		t := &transitions[i]
		raw = msgp.AppendArrayHeader(raw, 3)
		raw = append(raw, t.Key...)
		raw = msgp.AppendString(raw, t.From.String())
		raw = msgp.AppendString(raw, t.To.String())
	}
	return wire.Opaque{Raw: raw}
}

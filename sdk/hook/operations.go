package hook

import (
	"context"
	"errors"
	"fmt"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Request fields used between gdask peers.
const (
	CallField   = "gdask_call"   // run: encoded call, replacing the Python function
	PluginField = "gdask_plugin" // plugin_add: encoded call that creates the plugin
	GoField     = "gdask"        // plugin_remove: marks the plugin as a Go plugin
	WorkerField = "gdask_worker" // register_nanny: worker name

	// PythonField, in register_nanny, indicates that a gdask nanny also accepts Python
	// plugins. The response lists them in the same field.
	PythonField = "gdask_python"

	// ProgramField holds the ID of the program that defines the function. It is omitted
	// if the function is in the receiving process.
	ProgramField = "gdask_program"
)

// Run handles Dask's run operation by calling a registered function in h. The context
// should last as long as h does. If the client is not waiting for the result, the
// function runs in a goroutine started by spawn.
func Run(ctx context.Context, h Host, reg *task.Registry, m wire.Opaque, spawn func(func())) any {
	o, ok := m.Field(CallField)
	if !ok {
		return wire.FailureOf(errors.New("run: a Go process can only run registered functions, not Python functions"))
	}

	call, err := readCall(o)
	if err != nil {
		return wire.FailureOf(fmt.Errorf("run: %w", err))
	}

	ctx = WithHost(ctx, h)

	if wait, ok := m.Field("wait"); ok && isFalse(wait) {
		spawn(func() {
			if _, err := callFunction(ctx, reg, call); err != nil {
				h.Logger().Warn("run: background function failed", "function", call.Name, "error", err)
			}
		})
		return newResponse("OK", wire.Opaque{Raw: msgp.AppendNil(nil)})
	}

	value, err := callFunction(ctx, reg, call)
	var result wire.Opaque
	if err == nil {
		result, err = task.EncodeValue(value)
	}
	if err != nil {
		h.Logger().Warn("run: function failed", "function", call.Name, "error", err)
		return errorResponse(err)
	}
	return newResponse("OK", result)
}

// callFunction calls one of this program's functions. If it is unknown to a scheduler or
// nanny, the error explains that they cannot run functions from other programs.
func callFunction(ctx context.Context, reg *task.Registry, call *task.Call) (any, error) {
	v, err := reg.Call(ctx, call)
	if _, unknown := errors.AsType[*task.UnknownFunctionError](err); !unknown {
		return v, err
	}

	var process string
	switch HostFrom[Host](ctx).(type) {
	case Scheduler:
		process = "scheduler"
	case Nanny:
		process = "nanny"
	default:
		return v, err
	}

	return nil, fmt.Errorf("this %s's program has no function %q, and only workers can run functions from other "+
		"programs; start the cluster from the program that defines it, for example by calling gdask.NewClient "+
		"without an address", process, call.Name)
}

func readCall(o wire.Opaque) (*task.Call, error) {
	if msgp.NextType(o.Raw) != msgp.BinType {
		return task.DecodeCall(o)
	}

	b, _, err := msgp.ReadBytesZC(o.Raw)
	if err != nil {
		return nil, err
	}
	return task.Unpack(b)
}

func isFalse(o wire.Opaque) bool {
	v, _, err := msgp.ReadBoolBytes(o.Raw)
	return err == nil && !v
}

func newResponse(status string, result wire.Opaque) wire.Opaque {
	raw := msgp.AppendMapHeader(nil, 2)
	raw = msgp.AppendString(raw, "status")
	raw = msgp.AppendString(raw, status)
	raw = msgp.AppendString(raw, "result")
	raw = append(raw, result.Raw...)
	return wire.Opaque{Raw: raw, Frames: result.Frames}
}

// errorResponse returns the Dask response for a failure in user code.
func errorResponse(err error) any {
	f := wire.FailureOf(err)
	f.Status = "error"
	if p, ok := errors.AsType[*task.PanicError](err); ok {
		f.TracebackText = p.Stack
	}

	o, err := wire.BodyOpaque(f)
	if err != nil {
		return wire.FailureOf(err)
	}
	return o
}

// AddPlugin handles Dask's plugin_add operation. It returns the plugin, or nil on
// failure, and the response.
func AddPlugin[H Host](ctx context.Context, s *Set[H], m wire.Opaque) (Plugin[H], any) {
	name, constructor, err := pluginFields(m)
	if err != nil {
		return nil, wire.FailureOf(err)
	}

	p, err := s.Add(ctx, name, constructor)
	if err != nil {
		s.server.Logger().Warn("failed to install plugin", "plugin", name, "error", err)
		return nil, errorResponse(err)
	}

	s.server.Logger().Info("plugin installed", "plugin", name)
	return p, statusOK()
}

// RemovePlugin handles Dask's plugin_remove operation.
func RemovePlugin[H Host](ctx context.Context, s *Set[H], m wire.Opaque) any {
	name, _ := m.Field("name")
	if err := s.Remove(ctx, name.Text()); err != nil {
		s.server.Logger().Warn("failed to remove plugin", "plugin", name.Text(), "error", err)
		return errorResponse(err)
	}
	return statusOK()
}

// statusOK returns the Dask response for a successful operation with no result.
func statusOK() map[string]any { return map[string]any{"status": "OK"} }

func pluginFields(m wire.Opaque) (name string, constructor []byte, err error) {
	o, _ := m.Field("name")
	name = o.Text()
	if name == "" {
		return "", nil, errors.New("plugin_add: missing plugin name (field \"name\")")
	}

	o, ok := m.Field(PluginField)
	if !ok {
		return "", nil, fmt.Errorf("plugin_add: cannot install Python plugin %s in a Go process", name)
	}

	constructor, _, err = msgp.ReadBytesZC(o.Raw)
	return name, constructor, err
}

// DecodePlugins decodes the plugins that a worker or nanny must install from the
// scheduler's registration response. It returns their names and encoded constructor
// calls, in the order in which clients registered them.
func DecodePlugins(o wire.Opaque) (names []string, constructors [][]byte, err error) {
	n, b, err := msgp.ReadMapHeaderBytes(o.Raw)
	if err != nil {
		if o.IsNil() {
			return nil, nil, nil
		}
		return nil, nil, fmt.Errorf("decode plugins from the scheduler: %w", err)
	}

	for range n {
		var name string
		var call []byte
		name, b, err = msgp.ReadStringBytes(b)
		if err == nil {
			call, b, err = msgp.ReadBytesBytes(b, nil)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("decode plugins from the scheduler: %w", err)
		}

		names = append(names, name)
		constructors = append(constructors, call)
	}

	return names, constructors, nil
}

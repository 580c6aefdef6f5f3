package gdask

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"slices"

	"go.opentelemetry.io/otel/trace"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Call runs the function in the current process, for tests that need no cluster. The
// argument, the result and the error go through the same encoding as on a cluster. The
// function's error or panic therefore becomes a [*TaskError], in which errors.Is finds only
// registered errors; see [RegisterError].
//
// Of the values in ctx, the function sees only the span context. [Options] have no effect,
// no [Setup] runs, and [CurrentTask], [TaskClient] and similar functions return errors.
func (t *Task[A, R]) Call(ctx context.Context, arg A) (R, error) {
	remote := trace.ContextWithRemoteSpanContext(withoutValues{ctx}, trace.SpanContextFromContext(ctx))
	result, err := t.function(ctx).Call(remote, arg) //nolint:contextcheck // remote is derived from ctx
	if err != nil {
		return result, encodeError(err).decode(wire.StrKey(t.single.name))
	}
	return result, nil
}

type withoutValues struct{ context.Context }

func (withoutValues) Value(any) any { return nil }

// Call runs the function in the current process and returns its result. It needs no
// cluster and is intended for tests:
//
//	got, err := square.Call(t.Context(), 3)
//
// The arguments and the result are encoded and decoded as if they were sent to a worker
// and back, so Call rejects what a cluster would reject, such as an invalid argument or
// data that would be lost in encoding. The function does not run as a task:
// [CurrentTask], [TaskClient] and similar functions return errors, and [Options] have no
// effect. A panic is returned as a [*task.PanicError]. The function's error is returned
// unchanged, whereas [Task.Call] encodes it.
//
// Call cannot run functions from other programs or create actors. To test an actor, call
// its methods directly.
func (f *Function[R]) Call(ctx context.Context, args ...any) (R, error) {
	var zero R
	if f.err != nil {
		return zero, f.err
	}

	if f.actor {
		return zero, fmt.Errorf("gdask: function %q creates an actor, which requires a worker; "+
			"call the constructor directly to test the object", f.name)
	}
	if f.program != thisProgram {
		return zero, fmt.Errorf("gdask: function %q belongs to another program and cannot run in this process", f.name)
	}

	encoded, err := f.encodedCall(args)
	if err != nil {
		return zero, err
	}

	v, err := f.invokeReceived(ctx, encoded)
	if err != nil || v == nil {
		return zero, err
	}

	if isPluginType(reflect.TypeFor[R]()) {
		r, _ := v.(R)
		return r, nil
	}
	if err := f.fn.CheckResult(v); err != nil {
		return zero, err
	}

	result, err := task.EncodeLarge(v)
	if err != nil {
		return zero, fmt.Errorf("gdask: result of %q: %w", f.name, err)
	}
	return decodeAs[R](result.CloneFrames(), func() string { return fmt.Sprintf("the result of %q", f.name) })
}

// encodedCall encodes a call the same way a client would.
func (f *Function[R]) encodedCall(args []any) (wire.Opaque, error) {
	call, err := f.fn.NewCall(args...)
	if err != nil {
		return wire.Opaque{}, err
	}
	if deps := call.Dependencies(); len(deps) > 0 {
		return wire.Opaque{}, fmt.Errorf("gdask: Call of %q received future %s, but Call runs without a cluster; "+
			"pass the value instead", f.name, deps[0])
	}

	// Submit would derive the key from the arguments, so they must be hashable.
	if f.options.Key == "" && !f.options.Impure {
		if _, err := call.Hash(""); err != nil {
			return wire.Opaque{}, fmt.Errorf("gdask: %w; or set Impure", err)
		}
	}
	return call.Encode()
}

// invokeReceived decodes and runs an encoded call. Workers keep large arguments in shared
// memory, where a function that modifies them fails, so it fails here too.
func (f *Function[R]) invokeReceived(ctx context.Context, encoded wire.Opaque) (any, error) {
	frames := slices.Clone(encoded.Frames)
	for i := range frames {
		frames[i] = wire.CopyFrame(frames[i])
	}

	call, err := task.DecodeCall(wire.Opaque{Raw: encoded.Raw, Frames: frames})
	if err != nil {
		return nil, err
	}

	args, err := f.fn.Bind(call, nil) // encodedCall already rejected futures
	if err != nil {
		return nil, err
	}

	v, err := f.fn.Invoke(ctx, args)
	if err == nil && !slices.EqualFunc(frames, encoded.Frames, bytes.Equal) {
		err = &task.PanicError{SharedMemory: true}
	}
	return v, err
}

package actors

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
	"github.com/gdask/gdask/sdk/worker/internal/exec"
)

// Actor operations in Dask's protocol.
const (
	OpExecute   = "actor_execute"   // calls a method
	OpAttribute = "actor_attribute" // reads a field
)

// Call handles an OpExecute or OpAttribute request and returns the reply.
func (as *Actors) Call(op string, request wire.Opaque) any {
	a, c, err := as.parse(op, request)
	if err != nil {
		return wire.FailureOf(err)
	}
	return a.call(c)
}

func (as *Actors) parse(op string, request wire.Opaque) (*Actor, *call, error) {
	field, _ := request.Field("actor")
	key, _, err := wire.ParseKey(field.Raw)
	if err != nil {
		return nil, nil, fmt.Errorf("worker: %s: invalid actor field: %w", op, err)
	}

	a := as.find(key)
	if a == nil {
		return nil, nil, fmt.Errorf("worker: %s: actor %s not found on %s; it may have been released or be on another worker",
			op, key, as.settings.Address)
	}

	if op == OpAttribute {
		name, _ := request.Field("attribute")
		c := &call{name: name.Text()}
		c.do = func(context.Context) any { return encodeReply(a.readField(c.name)) }
		return a, c, nil
	}

	name, _ := request.Field("function")
	c := &call{name: name.Text()}
	c.chain, err = parseChain(request)
	if err != nil {
		return nil, nil, err
	}
	if slices.Contains(c.chain, key) {
		return nil, nil, fmt.Errorf("worker: actor %s would deadlock: it is waiting on its own callers %v; call the object's "+
			"method directly or avoid the callback", key, c.chain)
	}

	c.do = func(ctx context.Context) any { return encodeReply(a.callMethod(ctx, c.name, request)) }
	return a, c, nil
}

// parseChain returns the keys of the actors that are waiting on the call.
func parseChain(request wire.Opaque) ([]wire.Key, error) {
	field, ok := request.Field("gdask_chain")
	if !ok {
		return nil, nil
	}

	var keys wire.KeySet
	if _, err := keys.UnmarshalMsg(field.Raw); err != nil {
		return nil, fmt.Errorf("worker: actor_execute: invalid gdask_chain field: %w", err)
	}
	return keys, nil
}

func (a *Actor) callMethod(ctx context.Context, name string, request wire.Opaque) (any, error) {
	method, err := task.Method(a.object, name)
	if err != nil {
		return nil, err
	}

	if field, ok := request.Field("gdask_sig"); ok {
		if sig, _, err := msgp.ReadUint64Bytes(field.Raw); err != nil || sig != method.Sig() {
			return nil, fmt.Errorf("worker: signature mismatch for method %s of %T: the worker has %s; build the client and "+
				"workers from the same source", name, a.object, method.Signature())
		}
	}

	args, err := decodeArgs(method, request)
	if err != nil {
		return nil, fmt.Errorf("worker: method %s of %T: %w", name, a.object, err)
	}
	return method.Invoke(ctx, args)
}

// decodeArgs decodes the request's arguments into the method's parameter types.
func decodeArgs(method *task.Function, request wire.Opaque) ([]any, error) {
	if kwargs, ok := request.Field("kwargs"); ok {
		if n, _, err := msgp.ReadMapHeaderBytes(kwargs.Raw); err == nil && n > 0 {
			return nil, errors.New("keyword arguments are supported only by Python actors; use positional arguments")
		}
	}

	field, ok := request.Field("args")
	if !ok {
		return nil, nil
	}

	n, b, err := msgp.ReadArrayHeaderBytes(field.Raw)
	if err != nil {
		return nil, fmt.Errorf("arguments: %w", err)
	}

	var args []any
	for i := range int(n) {
		t := method.Accepts(i)
		if t == nil {
			return nil, fmt.Errorf("takes %d arguments, got %d", method.NumIn(), n)
		}

		rest, err := msgp.Skip(b)
		if err != nil {
			return nil, fmt.Errorf("argument %d: %w", i+1, err)
		}

		encoded := wire.Opaque{Raw: b[:len(b)-len(rest)], Frames: field.Frames}
		v, err := task.DecodeValue(encoded, t)
		if err != nil {
			return nil, fmt.Errorf("argument %d: %w", i+1, err)
		}

		args = append(args, v)
		b = rest
	}

	return args, nil
}

// readField returns the value of an exported field of the object.
func (a *Actor) readField(name string) (any, error) {
	v := reflect.ValueOf(a.object)
	for v.Kind() == reflect.Pointer && !v.IsNil() {
		v = v.Elem()
	}

	if v.Kind() == reflect.Struct {
		if f, ok := v.Type().FieldByName(name); ok && f.IsExported() {
			field, err := v.FieldByIndexErr(f.Index)
			if err != nil {
				return nil, fmt.Errorf("worker: field %s of %T: %w", name, a.object, err)
			}
			return field.Interface(), nil
		}
	}

	return nil, fmt.Errorf("worker: %T has no exported field %s", a.object, name)
}

// encodeReply encodes a result or error in Dask's format. It must run before the actor's
// next call, which may modify data that the result points to.
func encodeReply(v any, err error) (reply any) {
	defer func() { // encoding calls user-defined methods
		if p := recover(); p != nil {
			reply = encodeFailure(task.NewPanicError(p))
		}
	}()

	if err != nil {
		return encodeFailure(err)
	}

	result, err := task.EncodeLarge(v)
	if err != nil {
		return encodeFailure(err)
	}

	raw := msgp.AppendMapHeader(nil, 2)
	raw = msgp.AppendString(raw, "status")
	raw = msgp.AppendString(raw, "OK")
	raw = msgp.AppendString(raw, "result")
	raw = append(raw, result.Raw...)
	return wire.Opaque{Raw: raw, Frames: result.Frames}
}

func encodeFailure(err error) wire.Opaque {
	f := exec.NewFailure(err.Error(), err)
	size := uint32(4)
	if f.KnownErrors != nil {
		size++
	}

	raw := msgp.AppendMapHeader(nil, size)
	raw = msgp.AppendString(raw, "status")
	raw = msgp.AppendString(raw, "error")
	raw = msgp.AppendString(raw, "exception")
	raw = append(raw, f.Exception.Raw...)
	raw = msgp.AppendString(raw, "exception_text")
	raw = msgp.AppendString(raw, f.Text)
	raw = msgp.AppendString(raw, "traceback_text")
	raw = msgp.AppendString(raw, f.TracebackText)

	if f.KnownErrors != nil {
		raw = msgp.AppendString(raw, wire.KnownErrorsField)
		raw = msgp.AppendBytes(raw, f.KnownErrors)
	}
	return wire.Opaque{Raw: raw, Frames: f.Exception.Frames}
}

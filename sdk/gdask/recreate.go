package gdask

import (
	"context"
	"fmt"
	"reflect"

	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Recreate reruns the future's task in the current process, for example under a debugger.
// It fetches the task's inputs from the cluster and returns the function's result.
func (f *Future[R]) Recreate(ctx context.Context) (R, error) {
	var zero R
	v, err := f.c.recreate(ctx, f.TaskKey())
	if err != nil || v == nil {
		return zero, err
	}

	r, ok := v.(R)
	if !ok {
		return zero, fmt.Errorf("gdask: task %s returned a %T when run locally, want %s",
			f.Key(), v, reflect.TypeFor[R]())
	}
	return r, nil
}

// RecreateError reruns, in the current process, the task that caused the future to fail:
// either the future's own task or the dependency that failed first. It returns that
// task's key and its error, which is nil if the task succeeds this time.
func (f *Future[R]) RecreateError(ctx context.Context) (key string, err error) {
	if f.Exception(ctx) == nil {
		return "", fmt.Errorf("gdask: %s has not failed; there is no error to recreate", f.Key())
	}
	if err := f.untyped().SubmitError(); err != nil {
		return "", fmt.Errorf("gdask: %s failed before it was submitted: %w", f.Key(), err)
	}

	reply, err := f.c.client.Call(ctx, "get_error_cause", "keys", []wire.Key{f.TaskKey()})
	if err != nil {
		return "", err
	}
	if reply.IsNil() {
		return "", fmt.Errorf("gdask: the scheduler has no record of %s failing; it may have been released", f.Key())
	}

	k, _, err := wire.ParseKey(reply.Raw)
	if err != nil {
		return "", fmt.Errorf("gdask: find the task that caused %s to fail: %w", f.Key(), err)
	}

	_, err = f.c.recreate(ctx, k)
	return k.String(), err
}

// recreate runs the task with key k in the current process.
func (c *Client) recreate(ctx context.Context, k wire.Key) (any, error) {
	spec, err := c.client.Call(ctx, "get_runspec", "key", k)
	if err != nil {
		return nil, fmt.Errorf("gdask: fetch definition of task %s: %w", k, err)
	}

	call, err := task.DecodeCall(spec)
	if err != nil {
		return nil, fmt.Errorf("gdask: task %s is not a Go function call: %w", k, err)
	}
	if call.Sig == task.AnySignature {
		return nil, fmt.Errorf("gdask: task %s calls %q, which belongs to another program and cannot run in this process",
			k, call.Name)
	}

	f, err := functions.Resolve(call)
	if err != nil {
		return nil, err
	}

	inputs, err := c.inputs(ctx, call)
	if err != nil {
		return nil, fmt.Errorf("gdask: fetch inputs of %s: %w", k, err)
	}

	args, err := f.Bind(call, func(k wire.Key, t reflect.Type) (any, error) {
		return task.DecodeValue(inputs[k], t)
	})
	if err != nil {
		return nil, err
	}
	return f.Invoke(ctx, args)
}

// inputs fetches the results that call depends on. Lost results are recomputed.
func (c *Client) inputs(ctx context.Context, call *task.Call) (map[wire.Key]wire.Opaque, error) {
	keys := call.Dependencies()
	outcomes, err := c.gatherAndRelease(ctx, c.client.FuturesOf(keys))
	if err != nil {
		return nil, err
	}

	values := make(map[wire.Key]wire.Opaque, len(outcomes))
	for i := range outcomes {
		values[keys[i]] = outcomes[i].Value
	}
	return values, nil
}

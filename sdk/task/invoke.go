package task

import (
	"context"
	"fmt"
	"reflect"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// invoker calls a function with arguments that exactly match its parameter types.
type invoker func(ctx context.Context, args []any) (any, error)

// Invoke runs the function. args excludes the context and must match the parameter types,
// as returned by [Function.Bind]. A panic is returned as a *PanicError. If the function
// has no result, v is nil.
func (f *Function) Invoke(ctx context.Context, args []any) (v any, err error) {
	previous := debug.SetPanicOnFault(true) // see NewPanicError
	defer debug.SetPanicOnFault(previous)

	defer func() {
		if r := recover(); r != nil {
			v = nil
			err = NewPanicError(r)
		}
	}()

	if err := f.checkCount(len(args)); err != nil {
		return nil, err
	}

	if f.registry != nil && f.registry.prepare != nil {
		done, err := f.registry.prepare(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
	}
	v, err = f.invoke(ctx, args)
	if err != nil {
		return v, err
	}
	return f.withProcessZones(ctx, v), nil
}

// CheckResult returns an error wrapping a [*LostDataError] if the result v would lose
// data when sent to another process. See [CheckValue].
func (f *Function) CheckResult(v any) error {
	if !f.resultMayLoseData {
		return nil
	}
	if err := CheckValueAs(v, f.result); err != nil {
		return fmt.Errorf("task: result of %q: %w", f.name, err)
	}
	return nil
}

// NewPanicError returns the error for a recovered panic. It must be called from the
// function that called recover. With debug.SetPanicOnFault(true), it recognizes faults
// caused by writes to shared memory and by disk errors. Any other fault crashes the
// process, as it normally would.
func NewPanicError(r any) *PanicError {
	e := &PanicError{Value: fmt.Sprint(r)}
	if fault, ok := r.(interface{ Addr() uintptr }); ok {
		if !sharedmemory.Contains(fault.Addr()) {
			crashOnFault(fault.Addr())
		}
		e.ReadError = sharedmemory.ReadError(fault.Addr())
		e.SharedMemory = e.ReadError == nil
	}

	stack := string(debug.Stack())

	// Drop the frames of our own recovery code.
	if i := strings.Index(stack, "\npanic("); i >= 0 {
		stack = stack[i+1:]
	}

	e.Stack = stack
	return e
}

// crashOnFault crashes the process with the stack of the fault being recovered. After an
// access to unmapped memory, the process state cannot be trusted.
func crashOnFault(address uintptr) {
	previous := debug.SetPanicOnFault(false)
	defer debug.SetPanicOnFault(previous)

	address &^= 3 // atomic operations need an aligned address

	atomic.AddUint32(*(**uint32)(unsafe.Pointer(&address)), 0) // both reads and writes
}

// checkCount returns an error if the function does not accept n arguments.
func (f *Function) checkCount(n int) error {
	want := len(f.params)
	switch {
	case n == want, f.variadic && n >= want-1:
		return nil
	case f.variadic:
		return fmt.Errorf("task: function %q, %s, takes at least %s, got %d",
			f.name, f.Signature(), countArguments(want-1), n)
	}
	return fmt.Errorf("task: function %q, %s, takes %s, got %d", f.name, f.Signature(), countArguments(want), n)
}

func countArguments(n int) string {
	if n == 1 {
		return "1 argument"
	}
	return fmt.Sprintf("%d arguments", n)
}

// invoker returns an invoker for fn, using a direct call for the most common signatures.
// For a short task, reflection would cost more than all of the worker's other overhead.
func (f *Function) invoker(fn any) invoker {
	switch fn := fn.(type) {
	case func():
		return func(context.Context, []any) (any, error) {
			fn()
			return nil, nil
		}
	case func() error:
		return func(context.Context, []any) (any, error) { return nil, fn() }
	case func(context.Context) error:
		return func(ctx context.Context, _ []any) (any, error) { return nil, fn(ctx) }
	case func() int:
		return func(context.Context, []any) (any, error) { return fn(), nil }
	case func(int) int:
		return call1(fn)
	case func(int) (int, error):
		return call1WithError(fn)
	case func(context.Context, int) (int, error):
		return call1WithContext(fn)
	case func(int, int) int:
		return call2(fn)
	case func(int, int) (int, error):
		return call2WithError(fn)
	case func([]int) int:
		return call1(fn)
	case func(float64) float64:
		return call1(fn)
	case func(float64, float64) float64:
		return call2(fn)
	case func([]float64) float64:
		return call1(fn)
	case func(string) string:
		return call1(fn)
	case func(string) int:
		return call1(fn)
	case func(string) (string, error):
		return call1WithError(fn)
	case func([]byte) int:
		return call1(fn)
	case func(int) []byte:
		return call1(fn)
	}

	return f.callByReflection
}

func call1[A, R any](fn func(A) R) invoker {
	return func(_ context.Context, args []any) (any, error) { return fn(args[0].(A)), nil }
}

func call1WithError[A, R any](fn func(A) (R, error)) invoker {
	return func(_ context.Context, args []any) (any, error) {
		r, err := fn(args[0].(A))
		return r, err
	}
}

func call1WithContext[A, R any](fn func(context.Context, A) (R, error)) invoker {
	return func(ctx context.Context, args []any) (any, error) {
		r, err := fn(ctx, args[0].(A))
		return r, err
	}
}

func call2[A, B, R any](fn func(A, B) R) invoker {
	return func(_ context.Context, args []any) (any, error) { return fn(args[0].(A), args[1].(B)), nil }
}

func call2WithError[A, B, R any](fn func(A, B) (R, error)) invoker {
	return func(_ context.Context, args []any) (any, error) {
		r, err := fn(args[0].(A), args[1].(B))
		return r, err
	}
}

// callByReflection calls a function of any signature.
func (f *Function) callByReflection(ctx context.Context, args []any) (any, error) {
	in := make([]reflect.Value, 0, len(args)+1)
	if f.hasCtx {
		in = append(in, reflect.ValueOf(&ctx).Elem())
	}

	for i, a := range args {
		if a == nil { // reflect.ValueOf(nil) is not a valid argument
			in = append(in, reflect.Zero(f.Accepts(i)))
			continue
		}
		in = append(in, reflect.ValueOf(a))
	}

	out := f.fn.Call(in)
	var err error
	if f.hasErr {
		err, _ = reflect.TypeAssert[error](out[len(out)-1])
	}

	if f.result == nil {
		return nil, err
	}
	return out[0].Interface(), err
}

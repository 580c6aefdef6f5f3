package task

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/helper/textutil"
)

// Registry holds the functions that a process can run, by name. Create one with
// [NewRegistry]. It is safe for concurrent use.
type Registry struct {
	mu    sync.RWMutex
	funcs map[string]*Function

	prepare func(ctx context.Context) (done func(), err error) // set by BeforeCall; may be nil
}

// NewRegistry returns an empty registry.
func NewRegistry() *Registry {
	return &Registry{funcs: make(map[string]*Function)}
}

// Register adds fn under name. fn must have the form func([ctx,] args...) ([result][,
// error]), and name must be non-empty and unique. Workers look up functions by name, so
// registration order does not matter, but the client and the worker must register the
// same name with the same types.
func (r *Registry) Register(name string, fn any) error {
	_, err := r.Add(name, fn)
	return err
}

// Add is like [Registry.Register] but also returns the function.
func (r *Registry) Add(name string, fn any) (*Function, error) {
	f, err := newFunction(name, fn)
	if err != nil {
		return nil, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if old := r.funcs[name]; old != nil {
		return nil, fmt.Errorf("task: function %q is registered twice (as %s and as %s); give each function a unique name",
			name, old.Signature(), f.Signature())
	}

	f.registry = r
	r.funcs[name] = f
	return f, nil
}

// BeforeCall makes [Function.Invoke] call prepare before each of the registry's functions, and
// done after it. An error fails the call. BeforeCall must be called before any function runs.
func (r *Registry) BeforeCall(prepare func(ctx context.Context) (done func(), err error)) {
	r.prepare = prepare
}

// Lookup returns the named function, or nil if it is not registered.
func (r *Registry) Lookup(name string) *Function {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.funcs[name]
}

// Functions returns all registered functions, sorted by name.
func (r *Registry) Functions() []*Function {
	r.mu.RLock()
	defer r.mu.RUnlock()

	all := make([]*Function, 0, len(r.funcs))
	for _, f := range r.funcs {
		all = append(all, f)
	}

	slices.SortFunc(all, func(a, b *Function) int { return cmp.Compare(a.name, b.name) })
	return all
}

// Resolve returns the function that c calls. It returns an *UnknownFunctionError if the
// name is unknown or the signature does not match.
func (r *Registry) Resolve(c *Call) (*Function, error) {
	if c.fn != nil && r.Lookup(c.Name) == c.fn {
		return c.fn, nil
	}

	f := r.Lookup(c.Name)
	if f != nil && (f.sig == c.Sig || c.Sig == AnySignature) {
		return f, nil
	}

	unknown := &UnknownFunctionError{Name: c.Name, Want: c.Sig, Have: f}
	if f == nil {
		for _, known := range r.Functions() {
			unknown.Known = append(unknown.Known, known.name)
		}
	}
	return nil, unknown
}

// Function is a registered function. It is immutable.
type Function struct {
	name     string
	sig      uint64
	fn       reflect.Value
	params   []param // excluding the context
	result   reflect.Type
	variadic bool
	hasCtx   bool
	hasErr   bool
	invoke   invoker
	byName   bool      // see DeclareName
	registry *Registry // nil for methods and declarations

	resultMayLoseData bool // results must be checked with CheckValue
}

// param describes a function parameter.
type param struct {
	typ                 reflect.Type
	mayContainReference bool // values may contain references to other tasks
	mayLoseData         bool // values must be checked with CheckValue
}

// Name returns the name under which the function was registered.
func (f *Function) Name() string { return f.name }

// Sig returns a hash of the parameter and result types that is stable across builds.
func (f *Function) Sig() uint64 { return f.sig }

// Signature returns the function's type as a string.
func (f *Function) Signature() string { return signatureText(f.fn.Type()) }

// NumIn returns the number of parameters, excluding the context.
func (f *Function) NumIn() int { return len(f.params) }

// In returns the type of parameter i, not counting the context. For the last parameter
// of a variadic function it is a slice type.
func (f *Function) In(i int) reflect.Type { return f.params[i].typ }

// Variadic reports whether the function is variadic.
func (f *Function) Variadic() bool { return f.variadic }

// Result returns the result type, or nil if the function returns nothing or only an error.
func (f *Function) Result() reflect.Type { return f.result }

// Accepts returns the type of argument i, or nil if there is no such argument. Variadic
// arguments are counted individually.
func (f *Function) Accepts(i int) reflect.Type {
	if !f.variadic && i >= len(f.params) {
		return nil
	}
	return f.param(i).typ
}

var (
	ctxType = reflect.TypeFor[context.Context]()
	errType = reflect.TypeFor[error]()
)

func newFunction(name string, fn any) (*Function, error) {
	if name == "" {
		return nil, fmt.Errorf("task: function name is empty; use Register(\"name\", fn)")
	}

	v := reflect.ValueOf(fn)
	if fn == nil || v.Kind() != reflect.Func {
		return nil, fmt.Errorf("task: cannot register %q: got %T, expected a function", name, fn)
	}
	if v.IsNil() {
		return nil, fmt.Errorf("task: cannot register %q: got a nil %T, expected a function", name, fn)
	}

	t := v.Type()
	f := &Function{name: name, fn: v, sig: signature(t), variadic: t.IsVariadic()}
	for i := range t.NumIn() {
		in := t.In(i)
		if in == ctxType {
			if i > 0 {
				return nil, fmt.Errorf("task: %q takes a context.Context as parameter %d; it must be the first parameter",
					name, i+1)
			}
			f.hasCtx = true
			continue
		}

		if reason := unusableReason(in); reason != "" {
			return nil, fmt.Errorf("task: parameter %d of %q has type %s, but %s cannot be sent to a worker",
				i+1, name, in, reason)
		}

		f.params = append(f.params, param{
			typ:                 in,
			mayContainReference: mayContainReference(in, nil),
			mayLoseData:         mayLoseData(in),
		})
	}

	if err := f.setResults(t); err != nil {
		return nil, err
	}

	f.invoke = f.invoker(fn)
	return f, nil
}

func (f *Function) setResults(t reflect.Type) error {
	n := t.NumOut()
	if n > 0 && t.Out(n-1) == errType {
		f.hasErr = true
		n--
	}
	if n > 1 {
		return fmt.Errorf("task: %q returns %d values (%s); return at most one value, such as a struct, and an error",
			f.name, n, signatureText(t))
	}

	if n == 1 {
		if reason := unusableReason(t.Out(0)); reason != "" {
			return fmt.Errorf("task: result of %q has type %s, but %s cannot be returned from a worker",
				f.name, t.Out(0), reason)
		}
		f.result = t.Out(0)
		f.resultMayLoseData = mayLoseData(f.result)
	}

	return nil
}

// unusableReason describes why t cannot be used as an argument or result, or returns "".
func unusableReason(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Chan:
		return "a channel"
	case reflect.Func:
		return "a function"
	case reflect.UnsafePointer, reflect.Uintptr:
		return "a memory address"
	}
	return ""
}

// Method returns the named exported method of v as a function.
func Method(v any, name string) (*Function, error) {
	m := reflect.ValueOf(v).MethodByName(name)
	if !m.IsValid() {
		return nil, noMethod(reflect.TypeOf(v), name)
	}
	return newFunction(name, m.Interface())
}

// MethodOf returns a stub for the named method of t. The stub can create calls but cannot
// be invoked.
func MethodOf(t reflect.Type, name string) (*Function, error) {
	m, ok := t.MethodByName(name)
	if !ok {
		return nil, noMethod(t, name)
	}

	first := 1 // skip the receiver
	if t.Kind() == reflect.Interface {
		first = 0
	}

	var in, out []reflect.Type
	for i := first; i < m.Type.NumIn(); i++ {
		in = append(in, m.Type.In(i))
	}

	for o := range m.Type.Outs() {
		out = append(out, o)
	}
	return Declare(name, reflect.FuncOf(in, out, m.Type.IsVariadic()))
}

func noMethod(t reflect.Type, name string) error {
	var names []string
	for m := range t.Methods() {
		names = append(names, m.Name)
	}
	return fmt.Errorf("task: %s has no method %s%s", t, name, textutil.DidYouMean(name, names))
}

package gdask

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/task"
)

// A Function is a function that workers can run, with result type R. Create one with
// [Func]. It is safe for concurrent use by multiple goroutines.
type Function[R any] struct {
	name    string
	program *Program // program that defines the function
	fn      *task.Function
	err     error
	options Options
	actor   bool // whether the result is an actor, which stays on its worker
	chunk   bool // whether Define made it for streams

	ctx context.Context // set by Task for one submission, which ends with it; usually nil
}

// Func registers fn under the given name so that workers can run it. Call Func in a
// package-level variable declaration: worker processes run the same executable and must
// register the function too.
//
//	var add = gdask.Func[int]("add", func(a, b int) int { return a + b })
//
// Prefer [Define], whose calls the compiler checks. Func accepts any number of parameters.
//
// The function may take a context.Context as its first parameter, and returns an R, an
// error, or both. Registration fails if the name is already in use, the result type is
// not R, a parameter or result type is not serializable, or Main has already started. The
// error is reported by [Main] and by every future of the function.
//
// The function must not modify its arguments. Large arguments are mapped from memory
// shared by the processes on a machine, and writing to them fails the task. If the write
// happens in a goroutine that the function started, it crashes the process.
//
// Unlike with [Define], the caller's deadline and trace do not reach the task.
func Func[R any](name string, fn any) *Function[R] {
	f := newFunction[R](name, fn)
	if f.err == nil {
		f.err = checkTypes(f.fn, reflect.TypeFor[R]())
		registrationErrors.add(f.err)
	}
	return f
}

// checkTypes returns an error if a parameter or the result of f is not serializable.
func checkTypes(f *task.Function, declared reflect.Type) error {
	for i := range f.NumIn() {
		if err := task.CheckType(f.In(i)); err != nil {
			return fmt.Errorf("gdask: parameter %d of function %q: %w", i+1, f.Name(), err)
		}
	}

	if isPluginType(declared) {
		return nil
	}

	if r := f.Result(); r != nil {
		if err := task.CheckType(r); err != nil {
			return fmt.Errorf("gdask: result of function %q: %w", f.Name(), err)
		}
	}
	return nil
}

// isPluginType reports whether t is a plugin type. Plugins never leave the process that
// creates them.
func isPluginType(t reflect.Type) bool {
	switch t {
	case reflect.TypeFor[WorkerPlugin](), reflect.TypeFor[NannyPlugin](), reflect.TypeFor[SchedulerPlugin]():
		return true
	}
	return false
}

// newFunction is like Func but does not check that the types are serializable.
func newFunction[R any](name string, fn any) *Function[R] {
	f := &Function[R]{name: name, program: thisProgram}
	f.fn, f.err = addFunction(name, fn)
	if f.err == nil {
		want := reflect.TypeFor[R]()
		have := f.fn.Result()
		compatible := have == nil || have == want || (want.Kind() == reflect.Interface && have.Implements(want))
		if !compatible {
			f.err = fmt.Errorf("gdask: function %q returns %s but is declared as Func[%s]; the types must match",
				name, have, want)
		}
	}

	if f.err != nil {
		registrationErrors.add(f.err)
	}
	return f
}

// Name returns the name the function was registered under.
func (f *Function[R]) Name() string { return f.name }

// With returns a copy of f that uses the given options. They replace all options of an
// earlier With, whereas options from [Task.With] and [Client.Annotate] add up.
func (f *Function[R]) With(o Options) *Function[R] {
	clone := *f
	clone.options = o
	return &clone
}

// runtimeGo is the runtime name for tasks that call Go functions.
const runtimeGo = "go"

// The functions registered by this program, and all registration errors so far.
var (
	functions          = task.NewRegistry()
	registrationErrors = errorList{errs: []error{registerBuiltinErrors()}}
)

// mainStarted is set once Main starts, when package initialization is complete.
var mainStarted atomic.Bool

// MainCalled records that Main was called, so workers can start this program to run its
// functions. It is intended for Main in package core/cluster.
func MainCalled() { mainStarted.Store(true) }

// Functions returns the registry of functions registered with [Func]. It is intended for
// programs that start their own workers.
func Functions() *task.Registry { return functions }

// CheckFunctions returns the joined errors from all failed registrations of functions and
// errors. It is called by [Main] and [NewClient].
func CheckFunctions() error { return registrationErrors.err() }

// addFunction adds fn to the registry of functions that workers can run.
func addFunction(name string, fn any) (*task.Function, error) {
	if err := checkNotRunning(fmt.Sprintf("function %q", name)); err != nil {
		return nil, err
	}
	return functions.Add(name, fn)
}

// checkNotRunning returns an error if Main has started. Worker processes never call the
// function passed to Main, so they would miss anything registered there.
func checkNotRunning(what string) error {
	if !mainStarted.Load() {
		return nil
	}
	return fmt.Errorf("gdask: %s was registered at %s after the program started, so workers cannot see it; "+
		"register it in a package-level variable declaration or an init function", what, externalCaller())
}

// externalCaller returns the file and line of the nearest caller outside this package.
func externalCaller() string {
	callers := make([]uintptr, 16)
	n := runtime.Callers(2, callers)
	frames := runtime.CallersFrames(callers[:n])
	for {
		f, more := frames.Next()
		if !more || !strings.HasPrefix(f.Function, "github.com/gdask/gdask/sdk/gdask.") {
			return fmt.Sprintf("%s:%d", filepath.Base(f.File), f.Line)
		}
	}
}

// errorList collects errors that occur during package initialization.
type errorList struct {
	mu   sync.Mutex
	errs []error
}

func (l *errorList) add(err error) {
	l.mu.Lock()
	l.errs = append(l.errs, err)
	l.mu.Unlock()
}

func (l *errorList) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.errs...)
}

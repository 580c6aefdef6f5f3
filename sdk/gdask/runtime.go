package gdask

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"reflect"
	"runtime"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/internal/runtimespec"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A TaskRuntime submits tasks to a runtime that a worker class defines. R is the type of
// their results. Create one with [Runtime]. It is safe for concurrent use.
type TaskRuntime[R any] struct {
	name      string
	options   Options
	pure      bool
	keyPrefix string // replaces name in keys
}

// Runtime returns the runtime with the given name; see worker.Runtime.
//
//	rows := gdask.Runtime[[]Row]("sql").Submit(client, map[string]any{"sql": text})
//
// Results are decoded as an R, whose struct fields are named by json tags. A value that
// does not fit, such as a null for an int, is an error.
func Runtime[R any](name string) *TaskRuntime[R] { return &TaskRuntime[R]{name: name} }

// Name returns the runtime's name.
func (r *TaskRuntime[R]) Name() string { return r.name }

// With returns a copy of r that uses the given options. They replace all options of an earlier With.
func (r *TaskRuntime[R]) With(o Options) *TaskRuntime[R] {
	clone := *r
	clone.options = o
	return &clone
}

// Pure returns a copy of r whose tasks are shared by calls with equal specs, like calls to
// a function, unless [Options.Impure] is set. By default every call has its own task,
// because a runtime may have side effects.
func (r *TaskRuntime[R]) Pure() *TaskRuntime[R] {
	clone := *r
	clone.pure = true
	return &clone
}

// Submit schedules a task and returns a future for its result. The spec is usually a map,
// or a struct whose fields are named and omitted as in encoding/json. Futures in it, at any
// depth, are dependencies and are replaced by their values. The options take precedence
// over those of [TaskRuntime.With].
//
// Submit checks the spec against the runtime's schema, for which it occasionally waits for
// the scheduler. If the spec or the runtime's name is invalid, it returns a future that has
// already failed.
//
// Like any task, it can run more than once: after an error if it has retries, or if its
// worker or its result is lost.
func (r *TaskRuntime[R]) Submit(c *Client, spec any, options ...Options) *Future[R] {
	s := r.submission(c, options)
	if s.options.Keys != nil {
		return s.refused(fmt.Errorf("gdask: single call to %q has %d Keys, but Keys is only for Map; use Key instead",
			r.name, len(s.options.Keys)))
	}

	var key wire.Key
	if s.options.Key != "" {
		key = wire.StrKey(s.options.Key)
	}

	def, err := s.taskDef(spec, key)
	if err != nil {
		return s.refused(err)
	}

	defer runtime.KeepAlive(spec)
	submitted := c.submitGraph(client.Graph{Tasks: []wire.TaskDef{def}})
	return newRuntimeFutures[R](c, submitted)[0]
}

// Map is like [TaskRuntime.Submit], for each element of the slice specs.
func (r *TaskRuntime[R]) Map(c *Client, specs any, options ...Options) []*Future[R] {
	s := r.submission(c, options)
	list := reflect.ValueOf(specs)
	if list.Kind() != reflect.Slice {
		return []*Future[R]{s.refused(fmt.Errorf("gdask: Map of %q requires a slice of specs, got %T", r.name, specs))}
	}

	// Keys follow the same rules as in a function's Map.
	keyOptions := Options{Key: s.options.Key, Keys: s.options.Keys, BatchSize: s.options.BatchSize}
	function := &Function[R]{name: r.name, options: keyOptions}
	nextKey, err := function.mapKeys(list.Len())
	if err != nil {
		return []*Future[R]{s.refused(err)}
	}

	futures := make([]*Future[R], 0, list.Len())
	var batch []wire.TaskDef
	var size graphSize
	flush := func() {
		size.add(batch)
		submitted := c.submitPart(client.Graph{Tasks: batch})
		futures = append(futures, newRuntimeFutures[R](c, submitted)...)
		batch = nil
	}

	for i := range list.Len() {
		var key wire.Key
		if nextKey != nil {
			key = nextKey()
		}

		def, err := s.taskDef(list.Index(i).Interface(), key)
		if err != nil {
			flush()
			futures = append(futures, s.refused(err))
			continue
		}

		def.Order = int64(i)
		batch = append(batch, def)
		if len(batch) == cmp.Or(s.options.BatchSize, defaultBatchSize) {
			flush()
		}
	}

	flush()
	runtime.KeepAlive(specs)
	c.warnIfLarge(&size)
	return futures
}

// runtimeSubmission is one call to Submit or Map.
type runtimeSubmission[R any] struct {
	TaskRuntime[R] // with all options merged
	c              *Client
	check          func(*runtimespec.Spec) error
}

func (r *TaskRuntime[R]) submission(c *Client, options []Options) *runtimeSubmission[R] {
	s := &runtimeSubmission[R]{TaskRuntime: *r, c: c, check: c.client.RuntimeChecker(r.name)}
	for _, o := range options {
		if o.Key == "" && o.Keys == nil {
			o.Key = s.options.Key
			o.Keys = s.options.Keys
		}
		o.BatchSize = cmp.Or(o.BatchSize, s.options.BatchSize)
		s.options = s.options.merge(o)
	}

	if c.options != nil {
		s.options = c.options.merge(s.options)
	}
	return s
}

func (s *runtimeSubmission[R]) refused(err error) *Future[R] {
	return newFutures[R](s.c, s.c.client.RejectCalls(s.name, err, wire.StrKey(s.name)))[0]
}

// taskDef returns the definition of one task. If key is empty, it generates one.
func (s *runtimeSubmission[R]) taskDef(value any, key wire.Key) (def wire.TaskDef, err error) {
	if s.name == "" || s.name == runtimeGo || s.name == "python" {
		return def, fmt.Errorf("gdask: runtime %q does not take specs; "+
			"name one that a worker class defines, or call a function with Func or FuncOf", s.name)
	}
	if err := s.options.check(); err != nil {
		return def, err
	}

	spec, err := runtimespec.New(value, func(r task.Reference) error {
		if f, ok := r.(AnyFuture); ok {
			return s.c.checkFuture(f.untyped())
		}
		return fmt.Errorf("a %T is not a future", r)
	})
	if err == nil {
		err = s.check(spec)
	}
	if err != nil {
		return def, fmt.Errorf("gdask: runtime %s: %w", s.name, err)
	}

	if key == "" {
		key = s.key(spec)
	}

	def = s.options.taskDef(key, false)
	def.Runtime = s.name
	def.RunSpec = spec.Encoded
	if s.options.namesKeys() {
		def.CallDigests = digestsOf(append([][]byte{[]byte(s.name), spec.Encoded.Raw}, spec.Encoded.Frames...)...)
	}

	for _, d := range spec.Dependencies {
		def.Dependencies = append(def.Dependencies, d.TaskKey())
	}

	def.Annotations, err = s.options.annotations(key.String())
	return def, err
}

// key returns a key that starts with the runtime's name, by which the scheduler estimates durations.
func (s *runtimeSubmission[R]) key(spec *runtimespec.Spec) wire.Key {
	h := sha256.New()
	h.Write(spec.Encoded.Raw)
	for _, frame := range spec.Encoded.Frames {
		h.Write(frame)
	}

	if !s.pure || s.options.Impure {
		h.Write([]byte(rand.Text()))
	}

	prefix := cmp.Or(s.keyPrefix, s.name)
	return wire.StrKey(fmt.Sprintf("%s-%x", prefix, h.Sum(nil)[:16]))
}

// newRuntimeFutures is like newFutures, for tasks whose results are plain values.
func newRuntimeFutures[R any](c *Client, untyped []client.Future) []*Future[R] {
	for i := range untyped {
		untyped[i].MarkRuntimeTask()
	}
	return newFutures[R](c, untyped)
}

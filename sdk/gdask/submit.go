package gdask

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/internal/client"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// Map sends tasks in batches so that the scheduler can start the first ones while the
// rest are being prepared. The first batch has firstBatchSize tasks, and the size doubles
// with each batch up to defaultBatchSize.
const (
	firstBatchSize   = 64
	defaultBatchSize = 1024
)

// Submit schedules a call to f on a worker and immediately returns a future for its
// result. Each argument is a value of the parameter's type or a future for one. Futures
// can also be nested in slices, maps and interface-typed fields.
//
// If the arguments are invalid, Submit returns a future that has already failed. The
// client logs the error if the program does not retrieve it.
func (f *Function[R]) Submit(c *Client, args ...any) *Future[R] {
	// The garbage collector must not release an input before the task is sent.
	defer runtime.KeepAlive(args)

	def, err := f.taskDef(c, args, nil)
	if err != nil {
		return f.refused(c, def.Key, err)
	}

	submitted := c.submitGraph(client.Graph{Tasks: []wire.TaskDef{def}})
	return f.futures(c, submitted)[0]
}

// Do runs a call to f on a worker and returns its result, which the cluster does not keep:
//
//	text, err := read.Do(ctx, c, path)
//
// Unlike [Function.Submit], it never reuses the result of an equal call, unless [Options.Key]
// gives both the same key. If ctx is done first, the task is cancelled.
func (f *Function[R]) Do(ctx context.Context, c *Client, args ...any) (R, error) {
	impure := *f
	impure.options.Impure = true

	future := impure.Submit(c, args...)
	defer future.Release()
	return future.Result(ctx)
}

// Map submits one call to f for each element of a slice:
//
//	squares := square.Map(c, []int{1, 2, 3})
//
// If f has several parameters, pass one slice for each; the shortest determines the
// number of calls. An argument that is not a slice, or a slice whose type matches the
// parameter's, is passed unchanged to every call.
func (f *Function[R]) Map(c *Client, slices ...any) []*Future[R] {
	cols, n, err := f.columns(slices)
	if err != nil {
		return []*Future[R]{f.refused(c, wire.StrKey(f.name), err)}
	}

	nextKey, err := f.withClientOptions(c).mapKeys(n)
	if err != nil {
		return []*Future[R]{f.refused(c, wire.StrKey(f.name), err)}
	}

	futures := make([]*Future[R], 0, n)
	batchSize := cmp.Or(f.options.BatchSize, firstBatchSize)
	args := make([]any, len(cols))

	var size graphSize
	submit := func(defs []wire.TaskDef) {
		size.add(defs)
		submitted := c.submitPart(client.Graph{Tasks: defs})
		futures = append(futures, f.futures(c, submitted)...)
	}

	for start := 0; start < n; {
		end := min(start+batchSize, n)
		defs := make([]wire.TaskDef, 0, end-start)
		for i := start; i < end; i++ {
			for j, col := range cols {
				args[j] = col(i)
			}

			def, err := f.taskDef(c, args, nextKey)
			if err != nil {
				// Submit the preceding calls first, to keep the futures in order.
				submit(defs)
				futures = append(futures, f.refused(c, def.Key, err))
				defs = defs[len(defs):]
				continue
			}

			def.Order = int64(i)
			defs = append(defs, def)
		}
		submit(defs)

		start = end
		if f.options.BatchSize == 0 {
			batchSize = min(2*batchSize, defaultBatchSize)
		}
	}

	runtime.KeepAlive(slices)
	c.warnIfLarge(&size)
	return futures
}

// futures wraps the futures of submitted calls, and ties them to the caller's context if there is one.
func (f *Function[R]) futures(c *Client, submitted []client.Future) []*Future[R] {
	typed := newFutures[R](c, submitted)
	if ctx := f.ctx; ctx != nil && len(typed) > 0 {
		stop := context.AfterFunc(ctx, func() { client.Abandon(submitted, context.Cause(ctx)) })

		// The context may live as long as the program.
		runtime.AddCleanup(typed[0], func(stop func() bool) { stop() }, stop)
	}
	return typed
}

// refused returns a failed future for a call that cannot be submitted.
func (f *Function[R]) refused(c *Client, k wire.Key, err error) *Future[R] {
	future := newFutures[R](c, c.client.RejectCalls(f.name, err, k))[0]
	if f.ctx != nil && f.ctx.Err() != nil {
		_ = future.untypedFuture.SubmitError() // the caller gave up, which is not worth logging
	}
	return future
}

// logRefusedCalls logs that calls to a function were rejected. Their futures might never
// be checked, while other parts of the program wait for the calls' side effects.
func (c *Client) logRefusedCalls(function string, calls int, reason error) {
	c.logger.Error("rejected calls will not run", "function", function, "calls", calls, "reason", reason)
}

// logRejection logs an admission plugin's rejection, since the program may never check the future.
func (c *Client) logRejection(key wire.Key, reason error) {
	c.logger.Warn("a submission was not admitted", "key", key.Short(), "reason", reason)
}

// reuseInTaskReported limits the clients of tasks to one warning per process, since each task has its own.
var reuseInTaskReported atomic.Bool

// logReusedResult warns that a call did not run again. The program may have dropped the earlier future, in which
// case the same call runs after the next garbage collection.
func (c *Client) logReusedResult(key wire.Key) {
	if isDeclaredPure(key) {
		return
	}
	if c.parentTask != "" && reuseInTaskReported.Swap(true) {
		return
	}

	c.logger.Warn("a call reuses an outcome that this program has already received, because a future for it has not been "+
		"released; to run it each time, use Do, Future.Release or Options.Impure", "key", key.String())
}

// mapKeys returns a function that yields the keys of n calls in order, or nil if keys are
// derived from the arguments.
func (f *Function[R]) mapKeys(n int) (func() wire.Key, error) {
	if f.options.BatchSize < 0 {
		return nil, fmt.Errorf("gdask: invalid BatchSize %d: must be positive, or 0 for the default of up to %d",
			f.options.BatchSize, defaultBatchSize)
	}
	if f.options.Keys == nil {
		return f.countedKeys(), nil
	}
	if len(f.options.Keys) != n {
		return nil, fmt.Errorf("gdask: Map of %q has %d keys for %d calls; provide one key per call",
			f.name, len(f.options.Keys), n)
	}

	seen := make(map[string]bool, n)
	for _, k := range f.options.Keys {
		if seen[k] {
			return nil, fmt.Errorf("gdask: Map of %q has duplicate key %q; each call needs a unique key", f.name, k)
		}
		seen[k] = true
	}

	i := -1
	return func() wire.Key {
		i++
		return wire.StrKey(f.options.Keys[i])
	}, nil
}

// countedKeys is like mapKeys, for keys that end in the index of the call.
func (f *Function[R]) countedKeys() func() wire.Key {
	prefix := f.options.Key
	if prefix == "" {
		if !f.options.Impure && !f.actor {
			return nil
		}
		prefix = f.name + "-" + randomString()
	}

	buf := append([]byte(prefix), '-')
	i := -1
	return func() wire.Key {
		i++
		return wire.StrKey(string(strconv.AppendInt(buf, int64(i), 10)))
	}
}

// randomString starts with a digit, because a word of only letters would become part of the task prefix.
func randomString() string { return "0" + strings.ToLower(rand.Text()[1:]) }

// taskDef returns the task definition for one call. The key comes from nextKey or, if
// nextKey is nil, from the arguments.
func (f *Function[R]) taskDef(c *Client, args []any, nextKey func() wire.Key) (wire.TaskDef, error) {
	f = f.withClientOptions(c)
	def := f.options.taskDef("", f.actor)
	if nextKey != nil {
		def.Key = nextKey()
	}

	call, err := f.call(c, args)
	if err == nil {
		def.Program, err = f.program.ID()
	}
	if err == nil && nextKey == nil {
		def.Key, err = f.key(call, c.setup)
	}
	if err != nil {
		if def.Key == "" {
			def.Key = wire.StrKey(f.name)
		}
		return def, err
	}

	if f.options.namesKeys() {
		def.CallDigests = c.callDigests(call, def.Program)
	}
	return c.addCall(def, &f.options, call)
}

// taskDef returns a task definition with these options, to which the call has yet to be added.
func (o *Options) taskDef(k wire.Key, actor bool) wire.TaskDef {
	return wire.TaskDef{
		Key:        k,
		Runtime:    runtimeGo,
		Priority:   o.Priority,
		Retries:    o.Retries,
		Workers:    o.Workers,
		AllowOther: o.AllowOtherWorkers,
		Resources:  o.resources(),
		Timeout:    o.Timeout.Seconds(),
		Actor:      actor,
	}
}

// addCall adds the call and annotations to def, whose key must already be set.
func (c *Client) addCall(def wire.TaskDef, o *Options, call *task.Call) (_ wire.TaskDef, err error) {
	if o.hasAnnotations() {
		if def.Annotations, err = o.annotations(def.Key.String()); err != nil {
			return def, err
		}
	}

	def.Dependencies = call.Dependencies()
	if c.client.ByReference() {
		def.RunSpec = wire.Opaque{Ref: call}
		return def, nil
	}

	def.RunSpec, err = call.Encode()
	return def, err
}

// withClientOptions returns f with the defaults from [Client.Annotate] applied.
func (f *Function[R]) withClientOptions(c *Client) *Function[R] {
	if c.options == nil {
		return f
	}
	return f.With(c.options.merge(f.options))
}

// call validates args and builds the call.
func (f *Function[R]) call(c *Client, args []any) (*task.Call, error) {
	if f.err != nil {
		return nil, f.err
	}
	if f.ctx != nil && f.ctx.Err() != nil {
		return nil, context.Cause(f.ctx)
	}
	if err := f.options.check(); err != nil {
		return nil, err
	}
	if err := c.checkArgs(args); err != nil {
		return nil, err
	}

	call, err := f.fn.NewCall(args...)
	if err != nil {
		return call, err
	}

	c.warnMismatches(f.fn, f.fn.Mismatches(args))
	return call, nil
}

// warnedMismatches records the function parameters that warnMismatches has already reported.
var warnedMismatches sync.Map

// warnMismatches warns, once per parameter, about futures whose results may not convert
// to the parameter's type.
func (c *Client) warnMismatches(f *task.Function, found []task.Mismatch) {
	for _, m := range found {
		parameter := min(m.Argument, f.NumIn()-1) // variadic arguments share the last parameter
		id := fmt.Sprint(parameter, f.Name())
		if _, warned := warnedMismatches.LoadOrStore(id, true); warned {
			continue
		}

		c.logger.Warn("future type differs from parameter type; the task will fail unless the result converts exactly",
			"function", f.Name(), "parameter", parameter+1, "type", m.Want, "future", m.Have)
	}
}

// key returns the key of a call that is not part of a Map. Calls with different setups get different keys.
func (f *Function[R]) key(call *task.Call, setup string) (wire.Key, error) {
	if f.options.Keys != nil {
		return wire.StrKey(f.name), fmt.Errorf("gdask: single call to %q has %d Keys, but Keys is only for Map; "+
			"use Key instead", f.name, len(f.options.Keys))
	}
	if f.options.Key != "" {
		return wire.StrKey(f.options.Key), nil
	}
	if f.options.Impure || f.actor {
		// The scheduler recognizes a stream's chunks by their keys, so a user's function of such a name gets a key like Map's.
		if !f.chunk && strings.HasSuffix(f.name, ".chunk") {
			return f.countedKeys()(), nil
		}
		return wire.StrKey(f.name + "-" + randomString()), nil
	}

	program, err := f.program.ID()
	if err != nil {
		return wire.StrKey(f.name), err
	}

	var buf [96]byte
	text := append(buf[:0], f.name...)
	text = append(text, '-')
	text, err = call.AppendHash(text, program+setup)
	if err != nil {
		return wire.StrKey(f.name), fmt.Errorf("gdask: %w; or set Impure", err)
	}
	return wire.StrKeyBytes(text), nil
}

// columns returns an accessor for each argument of Map, which returns the argument's
// value for the i'th call. It also returns the number of calls.
func (f *Function[R]) columns(slices []any) ([]func(int) any, int, error) {
	if f.err != nil {
		return nil, 0, f.err
	}

	cols := make([]func(int) any, len(slices))
	n := -1
	for j, s := range slices {
		rv := reflect.ValueOf(s)
		if s == nil || rv.Kind() != reflect.Slice || rv.Type() == f.fn.Accepts(j) {
			cols[j] = func(int) any { return s }
			continue
		}

		cols[j] = column(s, rv)
		if n < 0 || rv.Len() < n {
			n = rv.Len()
		}
	}

	if n < 0 {
		return nil, 0, fmt.Errorf("gdask: Map of %q requires a slice; pass one slice per argument", f.name)
	}
	return cols, n, nil
}

func column(s any, rv reflect.Value) func(int) any {
	switch s := s.(type) {
	case []int:
		return func(i int) any { return s[i] }
	case []string:
		return func(i int) any { return s[i] }
	case []float64:
		return func(i int) any { return s[i] }
	case []any:
		return func(i int) any { return s[i] }
	}
	return func(i int) any { return rv.Index(i).Interface() }
}

// submitGraph submits a complete graph, warning if it is too large.
func (c *Client) submitGraph(g client.Graph) []client.Future {
	var size graphSize
	size.add(g.Tasks)
	c.warnIfLarge(&size)
	return c.submitPart(g)
}

// submitPart submits all or part of a graph without checking its size.
func (c *Client) submitPart(g client.Graph) []client.Future {
	g.SubmittingTask = c.parentTask
	g.Program = commonProgram(g.Tasks)

	c.printing.showOutput(g.Program)
	if g.Program == "" {
		for i := range g.Tasks {
			c.printing.showOutput(g.Tasks[i].Program)
		}
	}

	copyLargeArguments(g.Tasks)
	return c.client.Submit(g)
}

// copyLargeArguments copies large arguments so that the caller can reuse its memory after
// submitting, even though the tasks are sent later. Small arguments were already copied
// by encoding. An argument shared by several tasks is copied only once.
func copyLargeArguments(tasks []wire.TaskDef) {
	var copies map[*byte][]byte
	for i := range tasks {
		frames := tasks[i].RunSpec.Frames
		for j, frame := range frames {
			if len(frame) < task.FrameSize { // header for the next frame
				continue
			}

			copied := copies[&frame[0]]
			if len(copied) != len(frame) {
				if copies == nil {
					copies = make(map[*byte][]byte)
				}
				copied = wire.CopyFrame(frame)
				copies[&frame[0]] = copied
			}
			frames[j] = copied
		}
	}
}

// checkArgs returns an error if an argument contains a future that belongs to another
// client or whose task was never submitted.
func (c *Client) checkArgs(args []any) error {
	for _, a := range args {
		var err error
		switch a := a.(type) {
		case nil, bool, int, float64, string, []byte, []int, []float64:
			// These common types cannot contain futures.
		case AnyFuture:
			err = c.checkFuture(a.untyped())
		default:
			err = c.checkNested(a)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

func (c *Client) checkNested(a any) (err error) {
	task.EachReference(a, func(r task.Reference) {
		if f, ok := r.(AnyFuture); ok && err == nil {
			err = c.checkFuture(f.untyped())
		}
	})
	return err
}

func (c *Client) checkFuture(f *client.Future) error {
	switch {
	case f == nil:
		return errors.New("gdask: argument is a nil future")
	case !f.HasClient():
		return f.SubmitError()
	case f.Client() != c.client:
		return fmt.Errorf("gdask: argument %s is a future from another client; gather it and pass its value", f.Key())
	}
	return f.SubmitError()
}

package gdask

import (
	"context"
	"reflect"
	"slices"

	"github.com/gdask/gdask/sdk/actor"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// A Delayed is a call that has not been submitted yet. Its arguments can include futures
// and other delayed calls, which lets a program build a task graph and submit it as a
// whole.
//
//	parts := make([]any, len(files))
//	for i, name := range files {
//		parts[i] = Count.Delay(name)
//	}
//	total, err := Sum.Delay(parts...).Compute(ctx, c)
type Delayed[R any] struct{ task *graphTask }

// AnyDelayed is implemented by every [Delayed], regardless of its result type.
type AnyDelayed interface {
	task.Reference
	graphTask() *graphTask
}

// graphTask is a task in a graph that has not been submitted yet.
type graphTask struct {
	key      wire.Key
	call     *task.Call
	function *task.Function
	program  *Program
	options  Options
	actor    bool
	isNamed  bool // the user has chosen its key
	isRandom bool // its key is random, or derives from a random one
	inputs   []*graphTask

	// Futures and actors among the arguments. Referencing them here keeps their results
	// alive in the cluster.
	futures []AnyFuture
	actors  []actorArgument

	mismatches []task.Mismatch
	err        error
}

// actorArgument is an [Actor] of any type.
type actorArgument interface {
	task.Reference
	actorRef() actor.Ref
}

// Delay returns a delayed call to f. It accepts the same arguments as [Function.Submit],
// as well as other delayed calls. Invalid arguments are reported when the graph is
// submitted.
func (f *Function[R]) Delay(args ...any) *Delayed[R] {
	t := &graphTask{
		key:      wire.StrKey(f.name),
		function: f.fn,
		program:  f.program,
		options:  f.options,
		actor:    f.actor,
		err:      f.err,
	}
	for _, a := range args {
		task.EachReference(a, t.addReference)
	}

	if t.err == nil {
		t.call, t.err = f.fn.NewCall(args...)
	}
	if t.err == nil {
		t.mismatches = f.fn.Mismatches(args)
		t.key, t.err = f.key(t.call, openClients.defaultSetup())
	}

	t.isNamed = f.options.namesKeys()
	t.isRandom = !t.isNamed && (f.options.Impure || f.actor || t.hasRandomInput())
	return &Delayed[R]{t}
}

func (t *graphTask) hasRandomInput() bool {
	return slices.ContainsFunc(t.inputs, func(input *graphTask) bool { return input.isRandom })
}

func (t *graphTask) addReference(r task.Reference) {
	switch r := r.(type) {
	case AnyDelayed:
		t.inputs = append(t.inputs, r.graphTask())
	case AnyFuture:
		t.futures = append(t.futures, r)
	case actorArgument:
		t.actors = append(t.actors, r)
	}
}

// Key returns the key of the task.
func (d *Delayed[R]) Key() string { return d.task.key.String() }

// TaskKey returns the task's key in its wire encoding.
func (d *Delayed[R]) TaskKey() wire.Key { return d.task.key }

// TaskType returns the type R.
func (d *Delayed[R]) TaskType() reflect.Type { return reflect.TypeFor[R]() }

func (d *Delayed[R]) graphTask() *graphTask { return d.task }

// Compute runs the call and its dependencies and returns the result.
func (d *Delayed[R]) Compute(ctx context.Context, c *Client) (R, error) {
	results, err := Compute(ctx, c, d)
	if err != nil {
		var zero R
		return zero, err
	}
	return results[0], nil
}

// Persist submits the call and its dependencies and returns a future for the result,
// which stays in the cluster.
func (d *Delayed[R]) Persist(c *Client) *Future[R] { return Persist(c, d)[0] }

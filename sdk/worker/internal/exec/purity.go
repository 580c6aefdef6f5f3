package exec

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

// The protocol has no field for purity. Clients express it by deriving a pure call's key
// from its function and arguments, so the worker checks how the key was made.

// OpHashCall asks a Go program host for the result of [HashCall]. The body has the fields
// program and call, which is the output of [task.Call.Pack].
const OpHashCall = "hash-call"

// A CallHasher is a [RemoteCall] whose program host may support [OpHashCall].
type CallHasher interface {
	HashCall(ctx context.Context) (string, error)
}

var errKeyNotDerived = errors.New("its key was not derived from its function and arguments, " +
	"so the call is impure or its key was chosen by the user")

// CheckPure returns nil if the client submitted the task as a pure call, and otherwise
// the reason why it cannot be assumed to be one.
func (r *Run) CheckPure() error {
	switch {
	case r.msg.Actor:
		return errors.New("it creates an actor")
	case r.msg.Runtime == RuntimeGo:
		return r.checkPureGo()
	case r.msg.Runtime == RuntimePython:
		return r.checkPurePython()
	}

	if r.key != PureSpecKey(r.msg.Runtime, r.msg.RunSpec) {
		return errKeyNotDerived
	}
	return checkStateless(r.msg.RunSpec)
}

// PureSpecKey returns the key that clients give a pure task of a class's own runtime.
func PureSpecKey(runtime string, spec wire.Opaque) wire.Key {
	h := sha256.New()
	for _, part := range partsOf(spec) {
		_, _ = h.Write(part)
	}
	return wire.StrKey(fmt.Sprintf("%s-%x", runtime, h.Sum(nil)[:16]))
}

func (r *Run) checkPureGo() error {
	c, err := r.Call()
	if err != nil {
		return err
	}

	key, _ := r.key.Str()
	hash, ok := strings.CutPrefix(key, c.Name+"-")
	if !ok || !isToken(hash) || !r.hasHash(c, hash) {
		return errKeyNotDerived
	}

	spec := r.msg.RunSpec
	if spec.Ref != nil {
		if spec, err = c.Encode(); err != nil {
			return err
		}
	}
	return checkStateless(spec)
}

// hasHash reports whether the client would compute hash for c. The hash covers the types
// of the arguments, which only the function's program knows unless they are basic types.
func (r *Run) hasHash(c *task.Call, hash string) bool {
	got, err := c.Hash(r.msg.Program)
	if err == nil && got == hash {
		return true
	}

	switch remote := r.remote.(type) {
	case nil:
		got, err = HashCall(r.executor.settings.Registry, c, r.msg.Program)
	case CallHasher:
		got, err = remote.HashCall(&r.ctx)
	}
	return err == nil && got == hash
}

// HashCall returns the hash that a client computed for a call before encoding it. Typed
// literals that share a map or a nested container with futures yield a different hash.
func HashCall(registry *task.Registry, c *task.Call, program string) (string, error) {
	f, err := registry.Resolve(c)
	if err != nil {
		return "", err
	}

	typed := task.Call{Name: c.Name, Sig: c.Sig, Args: slices.Clone(c.Args)}
	for i, a := range c.Args {
		if a.Nest != nil && a.Nest.Kind == task.NestStruct { // decode only the base
			typed.Args[i].Nest = &task.Nest{Kind: task.NestStruct, Base: a.Nest.Base}
		}
	}

	bound, err := f.Bind(&typed, func(wire.Key, reflect.Type) (any, error) {
		return nil, nil //nolint:nilnil // only the keys are hashed
	})
	if err != nil {
		return "", err
	}

	for i, a := range c.Args {
		typed.Args[i] = withLiterals(a, bound[i])
	}
	return typed.Hash(program)
}

// withLiterals returns a with its encoded literals replaced by the parts of bound.
func withLiterals(a task.Arg, bound any) task.Arg {
	if a.Key != "" {
		return a
	}
	if a.Nest == nil {
		return task.Arg{Value: bound}
	}

	nest := *a.Nest
	switch nest.Kind {
	case task.NestStruct:
		nest.Base = bound
	case task.NestList:
		nest.Items = slices.Clone(nest.Items)
		for i, item := range nest.Items {
			if item.Nest == nil {
				nest.Items[i] = withLiterals(item, reflect.ValueOf(bound).Index(i).Interface())
			}
		}
	case task.NestMap:
	}

	return task.Arg{Nest: &nest}
}

// impureName matches the end of the key that Dask gives an impure call.
var impureName = lazyregexp.New(`-[0-9a-f]{8}-[0-9a-f]{4}-[14][0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}`)

// daskWriters holds the names of Dask's functions and classes that write data, although
// their tasks have the keys of pure calls.
var daskWriters = []string{
	"load_store_chunk", "ToParquetFunctionWrapper", "write_metadata", "write_partition",
	"_to_textfiles_chunk", "_write_avro_part", "_pd_to_hdf",
}

// shuffleMarks holds the names that identify the tasks of a shuffle, which exchange
// partitions outside of their results.
var shuffleMarks = []string{"distributed.shuffle", "shuffle_transfer", "merge_transfer", "zpartd-"}

func (r *Run) checkPurePython() error {
	name := keyName(r.key)
	_, token, ok := strings.CutLast(name, "-")
	if !ok || !isToken(token) || impureName().MatchString(name) {
		return errKeyNotDerived
	}

	spec := r.msg.RunSpec
	if slices.ContainsFunc(shuffleMarks, func(mark string) bool { return contains(spec, mark) }) {
		return errors.New("it is part of a P2P or disk shuffle")
	}

	for _, writer := range daskWriters {
		if contains(spec, writer) {
			return fmt.Errorf("it writes data with Dask's %s", writer)
		}
	}

	for _, part := range partsOf(spec) {
		for _, found := range impureName().FindAll(part, -1) {
			isInput := slices.ContainsFunc(r.inputs, func(in input) bool {
				return strings.Contains(string(in.key), string(found))
			})
			if !isInput {
				return errors.New("it was fused with an impure call")
			}
		}
	}

	return checkStateless(spec)
}

// handleMarks holds the strings that identify encoded handles to mutable cluster state.
var handleMarks = []string{
	"gdask-actor", "distributed.actor", "distributed.event", "distributed.queues", "distributed.variable",
}

// checkStateless returns an error if a run spec or value refers to an actor or to other
// state that can change between calls.
func checkStateless(o wire.Opaque) error {
	for _, mark := range handleMarks {
		if contains(o, mark) {
			return fmt.Errorf("it uses an actor or other shared state (%s)", mark)
		}
	}
	return nil
}

func partsOf(o wire.Opaque) [][]byte { return append([][]byte{o.Raw}, o.Frames...) }

func contains(o wire.Opaque, text string) bool {
	return slices.ContainsFunc(partsOf(o), func(part []byte) bool { return bytes.Contains(part, []byte(text)) })
}

// isToken reports whether s has the form of the hash in a pure call's key.
func isToken(s string) bool { return len(s) == 32 && strings.Trim(s, "0123456789abcdef") == "" }

// keyName returns a string key, or the first element of a tuple key.
func keyName(k wire.Key) string {
	raw := []byte(k)
	if _, rest, err := msgp.ReadArrayHeaderBytes(raw); err == nil {
		raw = rest
	}
	name, _, _ := msgp.ReadStringBytes(raw) // other keys have no name
	return name
}

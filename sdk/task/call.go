package task

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/wire"
)

// Reference is a future: a placeholder for the result of another task. It may be passed
// as an argument or nested at any depth, as an element of a slice, array or map, or as an
// interface-typed struct field.
type Reference interface {
	// TaskKey returns the task's key.
	TaskKey() wire.Key

	// TaskType returns the type of the task's result, or nil if it is unknown.
	TaskType() reflect.Type
}

// Call is the run spec of the "go" runtime: a function and its arguments. It is
// immutable, and is passed by reference within a process.
type Call struct {
	Name string // the function's registered name
	Sig  uint64 // the caller's signature hash for the function
	Args []Arg  // the arguments, excluding the context

	fn *Function // the function that created the call; avoids a lookup
}

// Arg is one argument of a call. It is a task key if Key is set, a container if Nest is
// set, and otherwise the literal Value.
type Arg struct {
	// Value is the literal. [DecodeCall] leaves it encoded, because only [Function.Bind]
	// knows the target type.
	Value any

	// Key identifies the task whose result is the argument.
	Key wire.Key

	// Nest is a container that holds task keys at some depth.
	Nest *Nest
}

// NestKind identifies the kind of container that a Nest represents.
type NestKind uint8

// Container kinds. The numeric values are part of the run spec format.
const (
	NestList   NestKind = 2 // Items are the elements of a slice or array
	NestMap    NestKind = 3 // Items are alternating keys and values
	NestStruct NestKind = 4 // Items are the fields listed in Names; Base holds the rest
)

// Nest is a container argument that holds task keys.
type Nest struct {
	Kind  NestKind
	Items []Arg
	Names []string
	Base  any
}

// Tags for encoded arguments other than plain scalars. The NestKind values continue the
// sequence.
const (
	tagLiteral = 0
	tagKey     = 1
)

// literal is a literal argument that has not been decoded yet.
type literal struct{ o wire.Opaque }

// Dependencies returns the keys that the call depends on, in order of use. The result may
// contain duplicates.
func (c *Call) Dependencies() []wire.Key { return appendKeys(nil, c.Args) }

func appendKeys(keys []wire.Key, args []Arg) []wire.Key {
	for i := range args {
		switch {
		case args[i].Key != "":
			keys = append(keys, args[i].Key)
		case args[i].Nest != nil:
			items := args[i].Nest.Items
			keys = slices.Grow(keys, len(items))
			keys = appendKeys(keys, items)
		}
	}
	return keys
}

// LargestArgument describes the largest argument of a decoded call. It returns the
// zero-based index (-1 if there are no arguments), the kind if known, such as
// " ([]float64)", and the size in bytes.
func (c *Call) LargestArgument() (index int, kind string, bytes int64) {
	index = -1
	for i := range c.Args {
		n, k := c.Args[i].encodedSize()
		if index < 0 || n > bytes {
			index = i
			kind = k
			bytes = n
		}
	}

	if kind != "" {
		kind = " (" + kind + ")"
	}
	return index, kind, bytes
}

// encodedSize returns the encoded size of an argument, and its kind if it is in a frame.
func (a *Arg) encodedSize() (n int64, kind string) {
	if a.Nest != nil {
		for i := range a.Nest.Items {
			m, _ := a.Nest.Items[i].encodedSize()
			n += m
		}

		if lit, ok := a.Nest.Base.(literal); ok {
			m, _ := lit.encodedSize()
			n += m
		}
		return n, "container"
	}

	if lit, ok := a.Value.(literal); ok {
		return lit.encodedSize()
	}
	return int64(len(a.Key)), ""
}

func (l literal) encodedSize() (n int64, kind string) {
	n = int64(len(l.o.Raw))
	if len(l.o.Frames) == 0 {
		return n, ""
	}

	_, isFrame := readPlaceholder(l.o.Raw)

	// Errors are reported when the value is decoded.
	_ = checkDepth(l.o.Raw, func(_ []byte, frame int) {
		h, data, err := fieldInFrame(l.o.Frames, frame)
		n += int64(len(data))
		if isFrame && err == nil {
			kind = h.typ
		}
	})
	return n, kind
}

// Pack encodes the call into a single byte slice, as an array of the run spec and its frames.
func (c *Call) Pack() ([]byte, error) {
	o, err := c.Encode()
	if err != nil {
		return nil, err
	}
	o, err = o.Plain()
	if err != nil {
		return nil, err
	}

	b := msgp.AppendArrayHeader(nil, uint32(1+len(o.Frames)))
	b = msgp.AppendBytes(b, o.Raw)
	for _, f := range o.Frames {
		b = msgp.AppendBytes(b, f)
	}
	return b, nil
}

// Unpack decodes the output of [Call.Pack].
func Unpack(b []byte) (*Call, error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil || n == 0 {
		return nil, fmt.Errorf("task: packed call: expected an array of a run spec and its frames: %w", err)
	}

	var o wire.Opaque
	for i := range n {
		var part []byte
		if part, b, err = msgp.ReadBytesZC(b); err != nil {
			return nil, fmt.Errorf("task: packed call: part %d of %d: %w", i+1, n, err)
		}

		if i == 0 {
			o.Raw = part
		} else {
			o.Frames = append(o.Frames, part)
		}
	}

	return DecodeCall(o)
}

// Call runs the registered function for c, which must not reference other tasks.
func (r *Registry) Call(ctx context.Context, c *Call) (any, error) {
	f, err := r.Resolve(c)
	if err != nil {
		return nil, err
	}

	args, err := f.Bind(c, func(k wire.Key, _ reflect.Type) (any, error) {
		return nil, fmt.Errorf("call depends on %s, but calls made outside a task cannot take futures", k)
	})
	if err != nil {
		return nil, err
	}
	return f.Invoke(ctx, args)
}

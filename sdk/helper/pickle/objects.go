package pickle

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// This file handles the NumPy and Arrow objects that a pickle may contain in addition to
// plain values.

// Array is a NumPy array.
type Array struct {
	Type  string // element type, such as <f8
	Shape []int

	// Order lists the dimensions in the order they are laid out in Data, with the last
	// varying fastest.
	Order []int
	Data  []byte
}

// Table is an Arrow IPC stream. sdk/python/gdask_program/tables.py pickles a table as a
// call that reads such a stream.
type Table []byte

type (
	dtype  struct{ order, kind string } // NumPy byte order and type code, such as < and f8
	method string                       // method name passed to operator.methodcaller
)

// Python functions that construct the supported objects.
const (
	makeType     class = "numpy.dtype"
	makeNumber   class = "numpy._core.multiarray.scalar"
	makeEmpty    class = "numpy._core.multiarray._reconstruct"
	makeArray    class = "numpy._core.numeric._frombuffer"
	arrayClass   class = "numpy.ndarray"
	openStream   class = "pyarrow.ipc.open_stream"
	methodCaller class = "operator.methodcaller"
)

// knownClass rejects unsupported classes early, so that the error names the outermost
// object instead of one of its parts.
func knownClass(module, name any) (class, error) {
	m, _ := module.(string)
	n, _ := name.(string)
	c := class(strings.Replace(m, "numpy.core.", "numpy._core.", 1) + "." + n) // NumPy 1 uses numpy.core
	if !slices.Contains([]class{makeType, makeNumber, makeEmpty, makeArray, arrayClass, openStream, methodCaller}, c) {
		return c, unreadableObject(c)
	}
	return c, nil
}

// classesOf maps the internal constructors that appear in pickles to the class names that
// users know.
var classesOf = map[class]class{
	"pyarrow.lib._restore_array":            "pyarrow.Array",
	"pyarrow.lib.chunked_array":             "pyarrow.ChunkedArray",
	"pyarrow.lib._reconstruct_table":        "pyarrow.Table nested in a pickle",
	"pyarrow.lib._reconstruct_record_batch": "pyarrow.RecordBatch nested in a pickle",
	"pandas.core.indexes.base._new_Index":   "pandas.Index",
	"numpy.ma.core._mareconstruct":          "numpy.ma.MaskedArray",
}

// TypeError reports a Python value whose type Go cannot read.
type TypeError struct {
	Problem string // start of the message, which ends with the type
	Name    string // qualified name of the class, or name of the dtype
	DType   bool   // the type is a NumPy dtype
}

// Error implements error.
func (e *TypeError) Error() string {
	if e.DType {
		return e.Problem + " with NumPy's type " + e.Name
	}
	return e.Problem + " " + e.Name
}

func unreadableObject(v any) error {
	switch v := v.(type) {
	case class:
		return &TypeError{Problem: "unsupported Python type", Name: string(cmp.Or(classesOf[v], v))}
	case *dtype:
		return unreadableObject(makeType)
	case method:
		return unreadableObject(methodCaller)
	}
	return errCorrupt
}

// call emulates calling f with args.
func call(f, args any) (any, error) {
	tuple, ok := args.(*list)
	if !ok || len(tuple.items) == 0 {
		return nil, unreadableObject(f)
	}

	a := tuple.items
	text, isText := a[0].(string)
	data, isData := a[0].([]byte)
	switch {
	case f == makeType && isText:
		return &dtype{kind: text}, nil
	case f == makeNumber && len(a) == 2:
		if t, ok := a[0].(*dtype); ok {
			return t.number(a[1])
		}
	case f == makeEmpty && a[0] == arrayClass:
		return &Array{}, nil // filled in by build
	case f == makeArray && isData && len(a) >= 4:
		array := &Array{Data: data}
		return array, array.describe(a[1], a[2], a[3] == "F", a[4:])
	case f == openStream && isData:
		return Table(data), nil
	case f == methodCaller && isText:
		return method(text), nil
	case f == method("read_all") || f == method("read_next_batch") || f == method("column"):
		if t, ok := a[0].(Table); ok {
			return t, nil
		}
	}

	return nil, unreadableObject(f)
}

// build implements the BUILD opcode, which sets the state of a newly constructed object.
func build(v, state any) (any, error) {
	var items []any
	if tuple, ok := state.(*list); ok {
		items = tuple.items
	}

	if t, ok := v.(*dtype); ok && len(items) > 1 {
		t.order, _ = items[1].(string)
		return t, nil
	}
	if a, ok := v.(*Array); ok && len(items) == 5 {
		a.Data, _ = items[4].([]byte) // object arrays have a list here, but their dtype is rejected
		return a, a.describe(items[2], items[1], items[3] == true, nil)
	}
	return nil, errors.New("unsupported Python object with attributes")
}

// describe sets every field except Data. If axes is given, it maps each dimension of the
// array to a dimension of shape.
func (a *Array) describe(typ, shape any, fortran bool, axes []any) error {
	t, isType := typ.(*dtype)
	lengths, isShape := integers(shape)
	if !isType || !isShape {
		return errCorrupt
	}

	a.Type = t.order + t.kind
	a.Shape = lengths
	a.Order = make([]int, len(lengths))

	for i := range a.Order {
		a.Order[i] = i
	}

	if fortran {
		slices.Reverse(a.Order)
	}

	if len(axes) == 0 || axes[0] == nil {
		return nil
	}

	from, ok := integers(axes[0])
	if !ok || fortran || !slices.Equal(slices.Sorted(slices.Values(from)), a.Order) {
		return errCorrupt
	}

	a.Shape = make([]int, len(lengths))
	for i, axis := range from {
		a.Shape[i] = lengths[axis]
		a.Order[axis] = i
	}

	return nil
}

func integers(v any) ([]int, bool) {
	tuple, ok := v.(*list)
	if !ok {
		return nil, false
	}

	out := make([]int, len(tuple.items))
	for i, item := range tuple.items {
		n, ok := item.(int64)
		if !ok {
			return nil, false
		}
		out[i] = int(n)
	}
	return out, true
}

func (t *dtype) number(content any) (any, error) {
	data, _ := content.([]byte)
	n := littleEndian(data)
	bits := 8 * len(data)
	fits := len(data) > 0 && len(data) <= 8
	isLittleEndian := t.order == "<" || t.order == "|"

	// A type code is a letter followed by the size in bytes. The space guards against an empty code.
	if fits && isLittleEndian && t.kind == fmt.Sprintf("%c%d", (t.kind + " ")[0], len(data)) {
		switch {
		case t.kind == "b1":
			return n != 0, nil
		case t.kind[0] == 'i':
			return int64(n<<(64-bits)) >> (64 - bits), nil
		case t.kind[0] == 'u':
			return n, nil
		case t.kind == "f8":
			return math.Float64frombits(n), nil
		case t.kind == "f4":
			return float64(math.Float32frombits(uint32(n))), nil
		}
	}

	return nil, &TypeError{Problem: "unsupported scalar", Name: TypeName(t.order + t.kind), DType: true}
}

// TypeName returns a human-readable form of a NumPy type string such as <c16.
func TypeName(typ string) string {
	kinds := map[byte]string{
		'c': "complex",
		'M': "datetime64",
		'm': "timedelta64",
		'O': "Python objects",
		'U': "strings",
		'S': "bytes",
		'V': "records",
	}

	kind := strings.TrimLeft(typ, "<>|")
	if kind == "f2" {
		return typ + " (float16)"
	}
	if name, ok := kinds[(kind + " ")[0]]; ok {
		return typ + " (" + name + ")"
	}
	return typ
}

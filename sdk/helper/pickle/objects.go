package pickle

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
)

// The objects of NumPy and Arrow that a pickle may have beside plain values.

// Array is an array of NumPy.
type Array struct {
	Type  string // of its elements, such as <f8
	Shape []int
	// Order has the dimensions in the order of Data: the last one changes fastest there.
	Order []int
	Data  []byte
}

// Table is an IPC stream of Arrow. sdk/python/gdask_program/tables.py pickles tables as calls that read one.
type Table []byte

type (
	dtype  struct{ order, kind string } // of a number of NumPy, such as < and f8
	method string                       // of operator.methodcaller
)

// The functions that make these objects.
const (
	makeType     class = "numpy.dtype"
	makeNumber   class = "numpy._core.multiarray.scalar"
	makeEmpty    class = "numpy._core.multiarray._reconstruct"
	makeArray    class = "numpy._core.numeric._frombuffer"
	arrayClass   class = "numpy.ndarray"
	openStream   class = "pyarrow.ipc.open_stream"
	methodCaller class = "operator.methodcaller"
)

// knownClass refuses other classes at once, so that the error names the outermost object and not one of its parts.
func knownClass(module, name any) (class, error) {
	m, _ := module.(string)
	n, _ := name.(string)
	c := class(strings.Replace(m, "numpy.core.", "numpy._core.", 1) + "." + n) // NumPy 1 has the former
	if !slices.Contains([]class{makeType, makeNumber, makeEmpty, makeArray, arrayClass, openStream, methodCaller}, c) {
		return c, unreadableObject(c)
	}
	return c, nil
}

// classesOf are the classes that users know, by the functions that pickles call for them.
var classesOf = map[class]class{
	"pyarrow.lib._restore_array": "pyarrow.Array", "pyarrow.lib.chunked_array": "pyarrow.ChunkedArray",
	"pyarrow.lib._reconstruct_table": "pyarrow.Table inside of a pickle", "pyarrow.lib._reconstruct_record_batch": "pyarrow.RecordBatch inside of a pickle",
	"pandas.core.indexes.base._new_Index": "pandas.Index", "numpy.ma.core._mareconstruct": "numpy.ma.MaskedArray",
}

func unreadableObject(v any) error {
	switch v := v.(type) {
	case class:
		return fmt.Errorf("it is or has a %s", cmp.Or(classesOf[v], v))
	case *dtype:
		return unreadableObject(makeType)
	case method:
		return unreadableObject(methodCaller)
	}
	return errDamaged
}

// call returns what a function returns.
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
		return &Array{}, nil // build fills it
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

// build gives an object what the pickle says of it after the call that has made it.
func build(v, with any) (any, error) {
	var more []any
	if tuple, ok := with.(*list); ok {
		more = tuple.items
	}
	if t, ok := v.(*dtype); ok && len(more) > 1 {
		t.order, _ = more[1].(string)
		return t, nil
	}
	if a, ok := v.(*Array); ok && len(more) == 5 {
		a.Data, _ = more[4].([]byte) // Python objects are in a list, and their type is refused
		return a, a.describe(more[2], more[1], more[3] == true, nil)
	}
	return nil, errors.New("it has an object with attributes")
}

// describe sets all fields but Data. If there are axes, they say which dimension of the shape each one of the array is.
func (a *Array) describe(typ, shape any, fortran bool, axes []any) error {
	t, isType := typ.(*dtype)
	lengths, isShape := integers(shape)
	if !isType || !isShape {
		return errDamaged
	}
	a.Type, a.Shape, a.Order = t.order+t.kind, lengths, make([]int, len(lengths))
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
		return errDamaged
	}
	a.Shape = make([]int, len(lengths))
	for i, axis := range from {
		a.Shape[i], a.Order[axis] = lengths[axis], i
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
	n, bits := littleEndian(data), 8*len(data)
	if len(data) > 0 && len(data) <= 8 && (t.order == "<" || t.order == "|") && t.kind == fmt.Sprintf("%c%d", (t.kind + " ")[0], len(data)) {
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
	return nil, fmt.Errorf("it is or has a number of NumPy's type %s", TypeName(t.order+t.kind))
}

// TypeName returns a type of NumPy such as <c16 for people.
func TypeName(typ string) string {
	kinds := map[byte]string{'c': "complex", 'M': "datetime64", 'm': "timedelta64", 'O': "Python objects", 'U': "texts", 'S': "bytes", 'V': "records"}
	kind := strings.TrimLeft(typ, "<>|")
	if kind == "f2" {
		return typ + " (float16)"
	}
	if name, ok := kinds[(kind + " ")[0]]; ok {
		return typ + " (" + name + ")"
	}
	return typ
}

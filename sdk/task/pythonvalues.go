package task

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/gdask/gdask/sdk/helper/pickle"
	"github.com/gdask/gdask/sdk/wire"
)

// Dask workers and clients pickle even plain values, and send NumPy arrays and bytes in
// separate frames. fromPython converts these values to the Go encoding, so that Go tasks
// and clients can use the results of Python tasks.

// fromPython re-encodes the value whose header is frames[i]. ok is false if it is already
// a Go value.
func fromPython(frames [][]byte, i int) (o wire.Opaque, ok bool, err error) {
	if i >= len(frames) {
		return o, false, nil
	}
	if h, err := readHeader(frames[i]); err != nil || h.serializer == serializer {
		return o, false, nil //nolint:nilerr // reported when the value is decoded
	}

	decoded, _, err := msgp.ReadIntfBytes(frames[i])
	h, _ := decoded.(map[string]any)
	if err != nil || h == nil {
		return o, true, fmt.Errorf("task: header frame: %w", errors.Join(err, errPythonHeader))
	}

	parts, err := joinParts(h, frames[i+1:])
	e := encoder{}
	if err == nil {
		err = e.fromPython(h, parts, maxDepth)
	}
	if err != nil {
		return o, true, fmt.Errorf("value is a Python object that Go cannot read: %w; %s", err, adviceFor(err))
	}
	return wire.Opaque{Raw: e.b, Frames: e.frames}, true, nil
}

// adviceFor suggests what a Python task could return instead of the type named in err.
func adviceFor(err error) string {
	unsupported, isType := errors.AsType[*pickle.TypeError](err)
	switch {
	case isType && strings.HasPrefix(unsupported.Name, "pandas."):
		return "return pyarrow.Table.from_pandas(df) from the Python task, or call to_numpy() on a Series"
	case isType && strings.HasPrefix(unsupported.Name, "pyarrow."):
		return `return a top-level pyarrow.Table from the Python task, such as pyarrow.table({"values": array})`
	case isType && unsupported.DType:
		return "use astype in the Python task to convert it to bool, an integer type, float32 or float64, or return a " +
			"pyarrow.Table, which supports times and strings"
	case errors.Is(err, errCompressed):
		return "set distributed.comm.compression to false in the process that creates the value"
	}
	return "return plain numbers, strings, bytes, lists, dicts, numeric arrays or a pyarrow.Table from the Python task"
}

var (
	errPythonHeader = errors.New("its serialization header is invalid")
	errCompressed   = errors.New("it is compressed")
)

// joinParts returns the parts of a value, rejoining the large parts that Dask splits.
func joinParts(h map[string]any, frames [][]byte) (parts [][]byte, err error) {
	n, ok := integer(h["num-sub-frames"])
	if !ok || n < 0 || n > len(frames) {
		return nil, fmt.Errorf("it declares %v parts, but %d are present", h["num-sub-frames"], len(frames))
	}
	frames = frames[:n]

	for _, c := range asList(h["compression"]) {
		if c != nil {
			return nil, fmt.Errorf("%w with %v", errCompressed, c)
		}
	}

	splits := asList(h["split-num-sub-frames"])
	if len(splits) == 0 {
		return frames, nil
	}

	for _, s := range splits {
		n, ok := integer(s)
		if !ok || n < 0 || n > len(frames) {
			return nil, errPythonHeader
		}

		if n == 1 {
			parts = append(parts, frames[0])
		} else {
			parts = append(parts, bytes.Join(frames[:n], nil))
		}
		frames = frames[n:]
	}

	return parts, nil
}

// fromPython re-encodes a value or a list element.
func (e *encoder) fromPython(h map[string]any, parts [][]byte, depth int) (err error) {
	if depth == 0 {
		return errors.New("it is nested too deeply")
	}
	if h["is-collection"] == true {
		return e.fromCollection(h, parts, depth)
	}
	if len(parts) == 0 {
		return errPythonHeader
	}

	name, _ := h["type"].(string)
	format, _ := h["serializer"].(string)
	switch {
	case format == "pickle":
		e.b, err = pickle.AppendMsgpack(e.b, parts[0], parts[1:], e.fromPickle)
		return err
	case format == "dask" && (name == "bytes" || name == "bytearray" || name == "memoryview"):
		e.pythonFrame("bytes", nil, bytes.Join(parts, nil))
		return nil
	case format == "dask" && name == numPyArray:
		return e.fromNumPy(h["sub-header"], parts[0])
	case format == "dask" && (name == arrowTable || name == "pyarrow.lib.RecordBatch"):
		e.pythonFrame(tableFrame, nil, parts[0])
		return nil
	case name != "":
		return &pickle.TypeError{Problem: "it is or contains a", Name: name}
	default:
		return fmt.Errorf("it uses the unsupported serializer %q", format)
	}
}

// fromPickle appends an array or table from a pickle to b.
func (e *encoder) fromPickle(b []byte, v any) (_ []byte, err error) {
	e.b = b
	switch v := v.(type) {
	case *pickle.Array:
		err = e.fromPickledArray(v)
	case pickle.Table:
		e.pythonFrame(tableFrame, nil, v)
	}
	return e.b, err
}

// fromCollection re-encodes a list, tuple or dict. Dask serializes each element
// separately, in order.
func (e *encoder) fromCollection(h map[string]any, parts [][]byte, depth int) error {
	headers := asList(h["sub-headers"])
	lengths := asList(h["frame-lengths"])
	kind := h["type-serialized"]

	if len(headers) != len(lengths) {
		return errPythonHeader
	}

	switch kind {
	case "list", "tuple":
		e.b = msgp.AppendArrayHeader(e.b, uint32(len(headers)))
	case "dict":
		e.b = msgp.AppendMapHeader(e.b, uint32(len(headers)))
	default:
		return fmt.Errorf("it is or contains a %v", kind)
	}

	for i := range headers {
		element, _ := headers[i].(map[string]any)
		n, ok := integer(lengths[i])
		if element == nil || !ok || n < 0 || n > len(parts) {
			return errPythonHeader
		}

		if kind == "dict" {
			var err error
			if e.b, err = msgp.AppendIntf(e.b, element["key"]); err != nil {
				return fmt.Errorf("key %v: %w", element["key"], err)
			}
		}

		if err := e.fromPython(element, parts[:n], depth-1); err != nil {
			return err
		}
		parts = parts[n:]
	}

	return nil
}

// pythonFrame writes a placeholder and appends a header and data to the frames.
func (e *encoder) pythonFrame(typ string, shape []int, data []byte) {
	e.placeholder(len(e.frames))

	h := msgp.AppendMapHeader(nil, 4)
	h = msgp.AppendString(h, "serializer")
	h = msgp.AppendString(h, serializer)
	h = msgp.AppendString(h, "type")
	h = msgp.AppendString(h, typ)
	h = msgp.AppendString(h, "num-sub-frames")
	h = msgp.AppendInt(h, 1)
	h = msgp.AppendString(h, "shape")
	h = appendInts(h, shape)

	e.frames = append(e.frames, h, data)
}

// daskFrame writes a value in the format of Dask's serializer for class, so that Dask
// workers and clients can read it without gdask. subHeader is the serializer's own header, a
// msgpack map.
func (e *encoder) daskFrame(class string, subHeader, data []byte) {
	e.placeholder(len(e.frames))

	module, name, _ := strings.CutLast(class, ".")
	pickledClass := pickle.Class(module, name).Bytes()

	h := msgp.AppendMapHeader(nil, 5)
	h = msgp.AppendString(h, "serializer")
	h = msgp.AppendString(h, "dask")
	h = msgp.AppendString(h, "type")
	h = msgp.AppendString(h, class)
	h = msgp.AppendString(h, "type-serialized")
	h = msgp.AppendBytes(h, pickledClass)
	h = msgp.AppendString(h, "sub-header")
	h = append(h, subHeader...)
	h = msgp.AppendString(h, "num-sub-frames")
	h = msgp.AppendInt(h, 1)

	e.frames = append(e.frames, h, data)
}

func asList(v any) []any {
	l, _ := v.([]any)
	return l
}

func integer(v any) (int, bool) {
	switch v := v.(type) {
	case int64:
		return int(v), true
	case uint64:
		return int(v), v <= 1<<62
	}
	return 0, false
}

func integers(v any) (ns []int, ok bool) {
	l, ok := v.([]any)
	for _, x := range l {
		n, isInt := integer(x)
		ns = append(ns, n)
		ok = ok && isInt
	}
	return ns, ok
}

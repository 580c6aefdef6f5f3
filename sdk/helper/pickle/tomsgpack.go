package pickle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"
)

const (
	maxDepth   = 512     // nesting limit
	maxMsgpack = 1 << 31 // output limit in bytes; a pickle can reference the same list many times
)

// AppendFunc appends an [*Array] or a [Table], which have no msgpack representation.
type AppendFunc func(b []byte, v any) ([]byte, error)

// AppendMsgpack converts a pickled value to msgpack and appends it to b. It supports
// None, bools, numbers (including NumPy scalars), strings, bytes, NumPy arrays, Arrow
// tables, and lists, tuples and dicts of these, and returns an error for anything else.
// buffers holds the pickle's out-of-band buffers. No code named in the pickle is
// executed.
func AppendMsgpack(b, pickled []byte, buffers [][]byte, other AppendFunc) ([]byte, error) {
	v, err := load(pickled, buffers)
	if err != nil {
		return b, err
	}
	return other.appendValue(b, v, maxDepth)
}

// In addition to these types, a loaded value can be nil, bool, int64, uint64, float64,
// string, []byte or one of the types in objects.go.
type (
	list  struct{ items []any } // list or tuple
	dict  struct{ items []any } // alternating keys and values
	class string                // module-qualified class or function name
	mark  struct{}
)

type loader struct {
	stack   []any
	memo    map[uint32]any
	buffers [][]byte // out-of-band buffers not yet consumed
}

func load(pickled []byte, buffers [][]byte) (any, error) {
	l := loader{memo: map[uint32]any{}, buffers: buffers}
	for {
		op, arg, rest, ok := next(pickled)
		if !ok {
			return nil, errors.New("truncated or invalid pickle")
		}
		if op == '.' {
			return l.pop()
		}

		if err := l.do(op, arg); err != nil {
			return nil, err
		}
		pickled = rest
	}
}

// do executes any opcode other than STOP.
func (l *loader) do(op byte, arg []byte) error {
	if v, ok := constant(op, arg); ok {
		l.stack = append(l.stack, v)
		return nil
	}

	switch op {
	case 0x80, 0x95, 0x98: // PROTO, FRAME, READONLY_BUFFER
		return nil
	case 0x97: // NEXT_BUFFER
		if len(l.buffers) == 0 {
			return errCorrupt
		}
		l.stack = append(l.stack, l.buffers[0])
		l.buffers = l.buffers[1:]
		return nil
	case 0x94, 'q', 'r': // MEMOIZE, BINPUT, LONG_BINPUT
		if len(l.stack) == 0 {
			return errCorrupt
		}

		i := uint32(len(l.memo))
		if op != 0x94 {
			i = uint32(littleEndian(arg))
		}

		l.memo[i] = l.stack[len(l.stack)-1]
		return nil
	case 'h', 'j': // BINGET, LONG_BINGET
		v, known := l.memo[uint32(littleEndian(arg))]
		if !known {
			return errCorrupt
		}
		l.stack = append(l.stack, v)
		return nil
	case 'a', 's', 'e', 'u': // APPEND, SETITEM, APPENDS, SETITEMS
		return l.extend(op)
	}

	return l.make(op)
}

var errCorrupt = errors.New("corrupt pickle")

// constant returns the value pushed by an opcode that takes nothing from the stack.
func constant(op byte, arg []byte) (v any, ok bool) {
	switch op {
	case '(': // MARK
		return mark{}, true
	case 'N': // NONE
		return nil, true
	case 0x88, 0x89: // NEWTRUE, NEWFALSE
		return op == 0x88, true
	case 'K', 'M': // BININT1, BININT2
		return int64(littleEndian(arg)), true
	case 'J': // BININT
		return int64(int32(littleEndian(arg))), true
	case 'G': // BINFLOAT
		return math.Float64frombits(binary.BigEndian.Uint64(arg)), true
	case 0x8a: // LONG1
		return long(arg)
	case 'X', 0x8c, 0x8d: // BINUNICODE, SHORT_BINUNICODE, BINUNICODE8
		return string(arg), true
	case 'B', 'C', 0x8e, 0x96: // BINBYTES, SHORT_BINBYTES, BINBYTES8, BYTEARRAY8
		return arg, true
	case ']', ')': // EMPTY_LIST, EMPTY_TUPLE
		return &list{}, true
	case '}': // EMPTY_DICT
		return &dict{}, true
	case 'c': // GLOBAL
		return class(strings.Replace(string(arg), "\n", ".", 1)), true
	}

	return nil, false
}

// long decodes an integer of up to 64 bits.
func long(arg []byte) (v any, ok bool) {
	n := littleEndian(arg[:min(len(arg), 8)])
	switch {
	case len(arg) == 0:
		return int64(0), true
	case len(arg) == 9 && arg[8] == 0:
		return n, true
	case len(arg) > 8:
		return nil, false
	}

	unused := 64 - 8*len(arg)
	return int64(n<<unused) >> unused, true
}

func littleEndian(b []byte) uint64 {
	var all [8]byte
	copy(all[:], b)
	return binary.LittleEndian.Uint64(all[:])
}

func (l *loader) pop() (any, error) {
	if len(l.stack) == 0 {
		return nil, errCorrupt
	}
	v := l.stack[len(l.stack)-1]
	l.stack = l.stack[:len(l.stack)-1]
	return v, nil
}

// take pops the top n values, or all values above the last mark if n < 0.
func (l *loader) take(n int) ([]any, error) {
	from := len(l.stack) - n
	keep := len(l.stack) - n
	if n < 0 {
		from = len(l.stack)
		for from > 0 && l.stack[from-1] != (mark{}) {
			from--
		}
		keep = from - 1
	}

	if keep < 0 {
		return nil, errCorrupt
	}

	taken := append([]any(nil), l.stack[from:]...)
	l.stack = l.stack[:keep]
	return taken, nil
}

// extend pops values and adds them to the list or dict below them on the stack.
func (l *loader) extend(op byte) error {
	n := -1 // all values above the mark
	switch op {
	case 'a': // APPEND
		n = 1
	case 's': // SETITEM
		n = 2
	}

	items, err := l.take(n)
	if err != nil || len(l.stack) == 0 {
		return errCorrupt
	}

	switch to := l.stack[len(l.stack)-1].(type) {
	case *list:
		to.items = append(to.items, items...)
	case *dict:
		to.items = append(to.items, items...)
	default:
		return errCorrupt
	}

	return nil
}

// make pops the operands of op and pushes the value constructed from them.
func (l *loader) make(op byte) error {
	operandCounts := map[byte]int{
		0x85: 1,  // TUPLE1
		0x86: 2,  // TUPLE2
		0x87: 3,  // TUPLE3
		't':  -1, // TUPLE
		0x93: 2,  // STACK_GLOBAL
		'R':  2,  // REDUCE
		'b':  2,  // BUILD
	}
	n, known := operandCounts[op]
	if !known {
		return l.unreadable(op)
	}

	operands, err := l.take(n)
	if err != nil {
		return err
	}

	var result any = &list{operands}
	switch op {
	case 0x93: // STACK_GLOBAL
		result, err = knownClass(operands[0], operands[1])
	case 'R': // REDUCE
		result, err = call(operands[0], operands[1])
	case 'b': // BUILD
		result, err = build(operands[0], operands[1])
	}

	l.stack = append(l.stack, result)
	return err
}

// unreadable returns the error for an unsupported opcode. It names the topmost class on
// the stack, which the opcode probably instantiates.
func (l *loader) unreadable(op byte) error {
	for _, v := range slices.Backward(l.stack) {
		if c, ok := v.(class); ok {
			return unreadableObject(c)
		}
	}

	if op == 0x8f || op == 0x90 || op == 0x91 { // EMPTY_SET, ADDITEMS, FROZENSET
		return errors.New("unsupported Python type set")
	}
	return fmt.Errorf("unsupported pickle opcode %#x", op)
}

func (other AppendFunc) appendValue(b []byte, v any, depth int) ([]byte, error) {
	if depth == 0 || len(b) > maxMsgpack {
		return b, errors.New("value is too large or contains a cycle")
	}

	var items []any
	switch v := v.(type) {
	case nil:
		return msgp.AppendNil(b), nil
	case bool:
		return msgp.AppendBool(b, v), nil
	case int64:
		return msgp.AppendInt64(b, v), nil
	case uint64:
		return msgp.AppendUint64(b, v), nil
	case float64:
		return msgp.AppendFloat64(b, v), nil
	case string:
		return msgp.AppendString(b, v), nil
	case []byte:
		return msgp.AppendBytes(b, v), nil
	case *Array, Table:
		return other(b, v)
	case *list:
		b = msgp.AppendArrayHeader(b, uint32(len(v.items)))
		items = v.items
	case *dict:
		if len(v.items)%2 != 0 {
			return b, errCorrupt
		}
		b = msgp.AppendMapHeader(b, uint32(len(v.items)/2))
		items = v.items
	default:
		return b, unreadableObject(v)
	}

	for _, item := range items {
		var err error
		if b, err = other.appendValue(b, item, depth-1); err != nil {
			return b, err
		}
	}

	return b, nil
}

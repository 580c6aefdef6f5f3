package task

import (
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"math"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/helper/knownerrors"
)

// Hash returns 32 hexadecimal digits derived from the program, the function's name and
// signature, and the arguments. The hash is the same in every process, so equal calls to
// a pure function get equal keys. program is the ID of the program that contains the
// function, or "" for the worker's own process; it is included because a rebuilt function
// may return different results. Hash returns an error for arguments without stable
// contents (functions, channels, cycles); such calls need an explicit key.
func (c *Call) Hash(program string) (string, error) {
	text, err := c.AppendHash(nil, program)
	return string(text), err
}

// hashers pools hashers to reuse their buffers.
var hashers = sync.Pool{New: func() any { return &hasher{buf: make([]byte, 0, 512)} }}

// AppendHash appends the result of Hash to dst.
func (c *Call) AppendHash(dst []byte, program string) ([]byte, error) {
	h, _ := hashers.Get().(*hasher)
	defer hashers.Put(h)

	h.buf = h.buf[:0]
	h.h = nil

	if program != "" {
		h.text(program)
	}
	h.text(c.Name)
	h.number(c.Sig)

	for i := range c.Args {
		if failure, ok := c.Args[i].Value.(error); ok && c.fn != nil && c.fn.param(i).typ == errType {
			h.error(failure)
			continue
		}
		if err := h.arg(&c.Args[i]); err != nil {
			return dst, fmt.Errorf("task: argument %d of %q: %w", i+1, c.Name, nestedError{err})
		}
	}

	sum := h.sum()
	return hex.AppendEncode(dst, sum[:16]), nil
}

// hasher writes values to a hash. Small inputs are buffered until sum is called.
type hasher struct {
	buf []byte
	h   hash.Hash
}

func (h *hasher) flush() {
	if len(h.buf) < 4096 {
		return
	}

	if h.h == nil {
		h.h = sha256.New()
	}

	_, _ = h.h.Write(h.buf)
	h.buf = h.buf[:0]
}

func (h *hasher) sum() [sha256.Size]byte {
	if h.h == nil {
		return sha256.Sum256(h.buf)
	}
	_, _ = h.h.Write(h.buf)
	return [sha256.Size]byte(h.h.Sum(nil))
}

func (h *hasher) number(n uint64) {
	h.buf = binary.LittleEndian.AppendUint64(h.buf, n)
	h.flush()
}

func (h *hasher) text(s string) {
	h.number(uint64(len(s)))
	h.buf = append(h.buf, s...)
	h.flush()
}

func (h *hasher) bytes(b []byte) {
	h.number(uint64(len(b)))
	if len(b) < 4096 {
		h.buf = append(h.buf, b...)
		h.flush()
		return
	}

	if h.h == nil {
		h.h = sha256.New()
	}

	_, _ = h.h.Write(h.buf)
	_, _ = h.h.Write(b) // avoid copying what may be many megabytes
	h.buf = h.buf[:0]
}

func (h *hasher) arg(a *Arg) error {
	switch {
	case a.Key != "":
		h.buf = append(h.buf, 'k')
		h.text(string(a.Key))
		return nil
	case a.Nest != nil:
		return h.nest(a.Nest)
	}

	h.buf = append(h.buf, 'v')

	if lit, ok := a.Value.(literal); ok {
		v, err := DecodeValue(lit.o, nil)
		if err != nil {
			return err
		}
		a = &Arg{Value: v}
	}
	return h.value(a.Value)
}

func (h *hasher) nest(n *Nest) error {
	h.buf = append(h.buf, 'n', byte(n.Kind))
	h.number(uint64(len(n.Items)))

	if n.Kind == NestMap {
		return h.entries(len(n.Items)/2, func(h *hasher, i int) error {
			if err := h.arg(&n.Items[2*i]); err != nil {
				return err
			}
			return h.arg(&n.Items[2*i+1])
		})
	}

	if n.Kind == NestStruct {
		if err := h.value(n.Base); err != nil {
			return err
		}
	}

	for i := range n.Items {
		if n.Kind == NestStruct {
			h.text(n.Names[i])
		}
		if err := h.arg(&n.Items[i]); err != nil {
			return err
		}
	}

	return nil
}

// entries hashes n entries regardless of their order.
func (h *hasher) entries(n int, entry func(h *hasher, i int) error) error {
	sums := make([][sha256.Size]byte, n)
	for i := range sums {
		var entryHasher hasher
		if err := entry(&entryHasher, i); err != nil {
			return err
		}
		sums[i] = entryHasher.sum()
	}
	slices.SortFunc(sums, func(a, b [sha256.Size]byte) int { return slices.Compare(a[:], b[:]) })

	for i := range sums {
		h.buf = append(h.buf, sums[i][:]...)
		h.flush()
	}
	return nil
}

func (h *hasher) value(v any) error {
	switch v := v.(type) {
	case nil:
		h.buf = append(h.buf, '0')
	case int:
		h.buf = append(h.buf, 'i')
		h.number(uint64(v))
	case float64:
		h.buf = append(h.buf, 'f')
		h.number(math.Float64bits(v))
	case string:
		h.buf = append(h.buf, 's')
		h.text(v)
	case []byte:
		h.buf = append(h.buf, 'b')
		h.bytes(v)
		if v != nil && len(v) == 0 {
			h.buf = append(h.buf, 'e')
		}
	default:
		rv := reflect.ValueOf(v)
		h.text(typeText(rv.Type()))
		return h.reflectValue(rv, maxDepth)
	}

	return nil
}

func (h *hasher) reflectValue(v reflect.Value, depth int) error {
	if depth == 0 {
		return fmt.Errorf("task: cannot hash %s: it is cyclic or nested deeper than %d levels; "+
			"give the task an explicit key", v.Type(), maxDepth)
	}

	if v.CanInterface() {
		if t, ok := reflect.TypeAssert[time.Time](v); ok {
			h.time(t)
			return nil
		}

		// The fields of these types may hold caches, which other goroutines write.
		if elem := reflect.Indirect(v); elem.IsValid() && elem.Type().PkgPath() != "" && methodsOf(elem.Type()).isFallback() {
			var e encoder
			err := codecOf(elem.Type()).write(&e, elem)
			h.buf = append(h.buf, 'm') // differs from a nil pointer
			h.bytes(e.b)
			return err
		}

		if m, ok := reflect.TypeAssert[encoding.BinaryMarshaler](v); ok && (v.Kind() != reflect.Pointer || !v.IsNil()) {
			data, err := marshalBinary(m)
			if err != nil {
				return fmt.Errorf("MarshalBinary of %s: %w", v.Type(), err)
			}
			h.bytes(data)
			return nil
		}
	}

	switch {
	case v.CanInt():
		h.number(uint64(v.Int()))
	case v.CanUint() && v.Kind() != reflect.Uintptr:
		h.number(v.Uint())
	case v.CanFloat():
		h.number(math.Float64bits(v.Float()))
	case v.CanComplex():
		h.number(math.Float64bits(real(v.Complex())))
		h.number(math.Float64bits(imag(v.Complex())))
	default:
		return h.composite(v, depth)
	}

	return nil
}

// time hashes an instant and its zone. The format for UTC times has not changed since the
// first release.
func (h *hasher) time(t time.Time) {
	data, err := t.MarshalBinary()
	zone := zoneOf(t)
	if err != nil || zone != "UTC" {
		data = fmt.Appendf(nil, "%d %d %s", t.Unix(), t.Nanosecond(), zone)
	}
	h.bytes(data)
}

// error hashes the parts of an error that are sent to other processes.
func (h *hasher) error(err error) {
	h.buf = append(h.buf, 'e')
	h.text(err.Error())
	h.bytes(knownerrors.Encode(err))
}

// marshalBinary calls m.MarshalBinary and converts a panic to an error.
func marshalBinary(m encoding.BinaryMarshaler) (data []byte, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
	}()
	return m.MarshalBinary()
}

func (h *hasher) composite(v reflect.Value, depth int) error {
	switch v.Kind() {
	case reflect.Bool:
		var b byte
		if v.Bool() {
			b = 1
		}
		h.buf = append(h.buf, b)
		return nil
	case reflect.String:
		h.text(v.String())
		return nil
	case reflect.Slice, reflect.Array:
		return h.list(v, depth)
	case reflect.Struct:
		for _, field := range v.Fields() {
			if err := h.reflectValue(field, depth-1); err != nil {
				return err
			}
		}
		return nil
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			h.buf = append(h.buf, '0')
			return nil
		}

		if v.Type() == errType && v.CanInterface() {
			err, _ := reflect.TypeAssert[error](v)
			h.error(err)
			return nil
		}

		h.buf = append(h.buf, '1')
		h.text(typeText(v.Elem().Type()))
		return h.reflectValue(v.Elem(), depth-1)
	case reflect.Map:
		h.length(v)

		// NaN keys cannot be looked up, so the values are collected with them.
		var keys, values []reflect.Value
		for key, value := range v.Seq2() {
			keys = append(keys, key)
			values = append(values, value)
		}

		return h.entries(len(keys), func(h *hasher, i int) error {
			if err := h.reflectValue(keys[i], depth-1); err != nil {
				return err
			}
			return h.reflectValue(values[i], depth-1)
		})
	}

	return fmt.Errorf("task: cannot hash %s; give the task an explicit key", v.Type())
}

// length hashes the length of a list or map, distinguishing empty from nil.
func (h *hasher) length(v reflect.Value) {
	h.number(uint64(v.Len()))
	if v.Len() == 0 && v.Kind() != reflect.Array && !v.IsNil() {
		h.buf = append(h.buf, 'e')
	}
}

func (h *hasher) list(v reflect.Value, depth int) error {
	h.length(v)
	if sliceFrameType(v.Type()) != "" {
		h.bytes(sliceBytes(v))
		return nil
	}

	for i := range v.Len() {
		if err := h.reflectValue(v.Index(i), depth-1); err != nil {
			return err
		}
	}
	return nil
}

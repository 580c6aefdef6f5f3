// Package keyhash hashes comparable values so that equal ones have the same hash in every
// process. Package hash/maphash cannot do that, since its seeds are local to a process.
package keyhash

import (
	"encoding"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/gdask/gdask/sdk/internal/promoted"
)

// A Hash accumulates the parts of a value. The zero value is ready to use.
type Hash struct {
	Sum uint64
	Err error // from a marshaling method

	// With KeepsBytes, Bytes takes the place of Sum. It is equal only for equal values of one type.
	KeepsBytes bool
	Bytes      []byte
	HasNaN     bool // then the value equals no other, whatever its Bytes
}

// Reset prepares h for another value. It keeps Err.
func (h *Hash) Reset() {
	h.Sum = 0
	h.Bytes = h.Bytes[:0]
	h.HasNaN = false
}

// A Func adds the addressable value v to h.
type Func func(h *Hash, v reflect.Value)

// For returns the hash function for type t.
func For(t reflect.Type) (Func, error) {
	if t == reflect.TypeFor[time.Time]() {
		return hashTime, nil
	}

	hash, err := forKind(t)
	if err == nil {
		return hash, nil
	}

	switch {
	case isCoveredBy(t, reflect.TypeFor[encoding.BinaryMarshaler]()):
		return marshaled(encoding.BinaryMarshaler.MarshalBinary), nil
	case isCoveredBy(t, reflect.TypeFor[encoding.TextMarshaler]()):
		return marshaled(encoding.TextMarshaler.MarshalText), nil
	}
	return nil, err
}

// isCoveredBy reports whether the method of a marshaling interface encodes all of t. A method that
// is promoted from an embedded field encodes only that field.
func isCoveredBy(t, marshaler reflect.Type) bool {
	if !reflect.PointerTo(t).Implements(marshaler) {
		return false
	}
	if t.Kind() != reflect.Struct || promoted.IsDeclared(t, marshaler.Method(0).Name) {
		return true
	}

	fields := comparedFields(t)
	if len(fields) != 1 {
		return false
	}

	embedded := fields[0].Type
	if embedded.Kind() == reflect.Pointer {
		embedded = embedded.Elem()
	}
	return embedded.Kind() == reflect.Interface || isCoveredBy(embedded, marshaler)
}

// comparedFields returns the fields of a struct in which == can find a difference.
func comparedFields(t reflect.Type) (fields []reflect.StructField) {
	for f := range t.Fields() {
		if f.Name != "_" && f.Type.Size() > 0 {
			fields = append(fields, f)
		}
	}
	return fields
}

// IsPlain reports whether == can compare keys of type t that were made in different processes. Other keys
// that [For] accepts have to be compared by their [Hash.Bytes].
func IsPlain(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return IsPlain(t.Elem())
	case reflect.Struct:
		return !slices.ContainsFunc(comparedFields(t), func(f reflect.StructField) bool { return !IsPlain(f.Type) })
	}

	zero := reflect.Zero(t)
	return zero.CanInt() || zero.CanUint() || zero.CanFloat() || t.Kind() == reflect.Bool || t.Kind() == reflect.String
}

// Partition returns which of n partitions holds the key with the given [Hash.Sum].
func Partition(sum uint64, n int) int { return int(sum % uint64(n)) }

func forKind(t reflect.Type) (Func, error) {
	switch zero := reflect.Zero(t); {
	case zero.CanInt():
		return func(h *Hash, v reflect.Value) { h.add(uint64(v.Int())) }, nil
	case zero.CanUint():
		return func(h *Hash, v reflect.Value) { h.add(v.Uint()) }, nil
	case zero.CanFloat(), t.Kind() == reflect.Bool:
		return hashFloatOrBool, nil
	case t.Kind() == reflect.String:
		return func(h *Hash, v reflect.Value) { h.addText(v.String()) }, nil
	case t.Kind() == reflect.Array:
		return forArray(t)
	case t.Kind() == reflect.Struct:
		return forStruct(t)
	}
	return nil, fmt.Errorf("values of type %s cannot be compared across processes; use a number, a string or a struct of these", t)
}

func hashFloatOrBool(h *Hash, v reflect.Value) {
	switch {
	case v.IsZero(): // also true for -0, which equals 0
		h.add(0)
	case v.CanFloat():
		h.add(math.Float64bits(v.Float()))
		h.HasNaN = h.HasNaN || math.IsNaN(v.Float())
	default:
		h.add(1)
	}
}

func hashTime(h *Hash, v reflect.Value) {
	t := (*time.Time)(v.Addr().UnsafePointer()) // v may be an unexported field
	h.add(uint64(t.Unix()))
	h.add(uint64(t.Nanosecond()))
}

func marshaled[M any](marshal func(M) ([]byte, error)) Func {
	return func(h *Hash, v reflect.Value) {
		marshaler, _ := reflect.TypeAssert[M](reflect.NewAt(v.Type(), v.Addr().UnsafePointer()))
		data, err := marshal(marshaler)
		if err != nil {
			h.Err = fmt.Errorf("encode a key of type %s: %w", v.Type(), err)
		}
		h.addText(string(data))
	}
}

func forArray(t reflect.Type) (Func, error) {
	elem, err := For(t.Elem())
	return func(h *Hash, v reflect.Value) {
		for i := range v.Len() {
			elem(h, v.Index(i))
		}
	}, err
}

func forStruct(t reflect.Type) (Func, error) {
	fields := make([]Func, t.NumField())
	for i := range fields {
		var err error
		if fields[i], err = For(t.Field(i).Type); err != nil {
			return nil, fmt.Errorf("field %s of %s: %w", t.Field(i).Name, t, err)
		}
	}

	return func(h *Hash, v reflect.Value) {
		for i, field := range fields {
			field(h, v.Field(i))
		}
	}, nil
}

func (h *Hash) addText(s string) {
	if !h.KeepsBytes {
		h.add(xxhash.Sum64String(s))
		return
	}

	h.add(uint64(len(s)))
	h.Bytes = append(h.Bytes, s...)
}

// add spreads the bits of n, so that keys with a common factor do not share a partition.
func (h *Hash) add(n uint64) {
	if h.KeepsBytes {
		h.Bytes = binary.AppendUvarint(h.Bytes, n)
		return
	}

	var both [16]byte
	binary.LittleEndian.PutUint64(both[:], h.Sum)
	binary.LittleEndian.PutUint64(both[8:], n)
	h.Sum = xxhash.Sum64(both[:])
}

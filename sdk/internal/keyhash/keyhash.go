// Package keyhash hashes comparable values so that equal ones have the same hash in every
// process. Package hash/maphash cannot do that, since its seeds are local to a process.
package keyhash

import (
	"encoding"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"time"

	"github.com/cespare/xxhash/v2"
)

// A Func combines the hash h with that of the addressable value v. It panics if a marshaling method fails.
type Func func(h uint64, v reflect.Value) uint64

// For returns the hash function for type t.
func For(t reflect.Type) (Func, error) {
	if t == reflect.TypeFor[time.Time]() {
		return hashTime, nil
	}

	hash, err := forKind(t)
	if err == nil {
		return hash, nil
	}

	switch reflect.New(t).Interface().(type) {
	case encoding.BinaryMarshaler:
		return marshaled(encoding.BinaryMarshaler.MarshalBinary), nil
	case encoding.TextMarshaler:
		return marshaled(encoding.TextMarshaler.MarshalText), nil
	}
	return nil, err
}

func forKind(t reflect.Type) (Func, error) {
	switch zero := reflect.Zero(t); {
	case zero.CanInt():
		return func(h uint64, v reflect.Value) uint64 { return mix(h, uint64(v.Int())) }, nil
	case zero.CanUint():
		return func(h uint64, v reflect.Value) uint64 { return mix(h, v.Uint()) }, nil
	case zero.CanFloat(), t.Kind() == reflect.Bool:
		return hashFloatOrBool, nil
	case t.Kind() == reflect.String:
		return func(h uint64, v reflect.Value) uint64 { return mix(h, xxhash.Sum64String(v.String())) }, nil
	case t.Kind() == reflect.Array:
		return forArray(t)
	case t.Kind() == reflect.Struct:
		return forStruct(t)
	}
	return nil, fmt.Errorf("values of type %s cannot be compared across processes; use a number, a string or a struct of these", t)
}

func hashFloatOrBool(h uint64, v reflect.Value) uint64 {
	switch {
	case v.IsZero(): // also true for -0, which equals 0
		return mix(h, 0)
	case v.CanFloat():
		return mix(h, math.Float64bits(v.Float()))
	}
	return mix(h, 1)
}

func hashTime(h uint64, v reflect.Value) uint64 {
	t := (*time.Time)(v.Addr().UnsafePointer()) // v may be an unexported field
	return mix(mix(h, uint64(t.Unix())), uint64(t.Nanosecond()))
}

func marshaled[M any](marshal func(M) ([]byte, error)) Func {
	return func(h uint64, v reflect.Value) uint64 {
		marshaler, _ := reflect.TypeAssert[M](reflect.NewAt(v.Type(), v.Addr().UnsafePointer()))
		data, err := marshal(marshaler)
		if err != nil {
			panic(fmt.Errorf("encode a key of type %s: %w", v.Type(), err))
		}
		return mix(h, xxhash.Sum64(data))
	}
}

func forArray(t reflect.Type) (Func, error) {
	elem, err := For(t.Elem())
	return func(h uint64, v reflect.Value) uint64 {
		for i := range v.Len() {
			h = elem(h, v.Index(i))
		}
		return h
	}, err
}

func forStruct(t reflect.Type) (Func, error) {
	fields := make([]Func, t.NumField())
	for i := range fields {
		var err error
		if fields[i], err = For(t.Field(i).Type); err != nil {
			return nil, err
		}
	}

	return func(h uint64, v reflect.Value) uint64 {
		for i, field := range fields {
			h = field(h, v.Field(i))
		}
		return h
	}, nil
}

// mix spreads the bits of n, so that keys with a common factor do not share a partition.
func mix(h, n uint64) uint64 {
	var both [16]byte
	binary.LittleEndian.PutUint64(both[:], h)
	binary.LittleEndian.PutUint64(both[8:], n)
	return xxhash.Sum64(both[:])
}

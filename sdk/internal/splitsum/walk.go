package splitsum

import (
	"math"
	"reflect"
	"strings"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/gdask/gdask/sdk/internal/keyhash"
)

// An adder adds the numbers and strings within the value at p to f.
type adder func(f *Field, p unsafe.Pointer, weight uint64)

var scalarAdders = map[reflect.Kind]adder{
	reflect.Int: addInteger[int], reflect.Uint: addInteger[uint],
	reflect.Int8: addInteger[int8], reflect.Uint8: addInteger[uint8],
	reflect.Int16: addInteger[int16], reflect.Uint16: addInteger[uint16],
	reflect.Int32: addInteger[int32], reflect.Uint32: addInteger[uint32],
	reflect.Int64: addInteger[int64], reflect.Uint64: addInteger[uint64],
	reflect.Float32: addFloat[float32], reflect.Float64: addFloat[float64],
	reflect.String: addString,
}

func addInteger[N int | int8 | int16 | int32 | int64 | uint | uint8 | uint16 | uint32 | uint64](f *Field, p unsafe.Pointer, weight uint64) {
	n := uint64(*(*N)(p))
	f.Hashes.add(mix(n), weight)
	f.Amounts.add(n, weight)
}

// addFloat ignores the last digits, which depend on the order of additions.
func addFloat[N float32 | float64](f *Field, p unsafe.Pointer, weight uint64) {
	f.Hashes.add(mix(uint64(math.Float32bits(float32(*(*N)(p))))), weight)
}

func addString(f *Field, p unsafe.Pointer, weight uint64) {
	f.Hashes.add(xxhash.Sum64String(*(*string)(p)), weight)
}

func addTime(f *Field, p unsafe.Pointer, weight uint64) {
	f.Hashes.add(mix(uint64((*time.Time)(p).UnixNano())), weight)
}

// A walker makes the adders for one call of Of.
type walker struct {
	adders map[reflect.Type]*adder // an entry points to nil while its adder is being made
	depth  int                     // of containers, in the current value
}

// maxDepth ends the walk of a cyclic value, which a type with its own encoding may hold.
const maxDepth = 8

func (w *walker) adderOf(t reflect.Type) adder {
	add, isKnown := w.adders[t]
	if !isKnown {
		add = new(adder)
		w.adders[t] = add
		*add = w.newAdder(t)
	}

	if *add == nil { // t is recursive
		return func(f *Field, p unsafe.Pointer, weight uint64) { (*add)(f, p, weight) }
	}
	return *add
}

func (w *walker) newAdder(t reflect.Type) adder {
	if add := scalarAdders[t.Kind()]; add != nil {
		return add
	}
	if t == reflect.TypeFor[time.Time]() {
		return addTime
	}
	if fields := dataFields(t); fields != nil {
		return w.structAdder(fields)
	}

	add := w.containerAdder(t)
	if add == nil {
		return opaqueAdder(t)
	}
	return func(f *Field, p unsafe.Pointer, weight uint64) {
		if w.depth < maxDepth {
			w.depth++
			add(f, reflect.NewAt(t, p).Elem(), weight)
			w.depth--
		}
	}
}

// dataFields returns the fields of a struct that are sent. Others may be caches, which other goroutines modify.
func dataFields(t reflect.Type) (fields []reflect.StructField) {
	if t.Kind() != reflect.Struct {
		return nil
	}

	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("msgpack"), ",")
		if name != "-" && (f.IsExported() || (f.Anonymous && dataFields(f.Type) != nil)) {
			fields = append(fields, f)
		}
	}
	return fields
}

func (w *walker) structAdder(fields []reflect.StructField) adder {
	adders := make([]adder, len(fields))
	for i := range fields {
		adders[i] = w.adderOf(fields[i].Type)
	}

	return func(f *Field, p unsafe.Pointer, weight uint64) {
		for i, add := range adders {
			add(f, unsafe.Add(p, fields[i].Offset), weight)
		}
	}
}

// containerAdder returns nil unless the values of t hold others.
func (w *walker) containerAdder(t reflect.Type) func(f *Field, v reflect.Value, weight uint64) {
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return func(f *Field, v reflect.Value, weight uint64) { f.Hashes.add(xxhash.Sum64(v.Bytes()), weight) }
		}

		add := w.adderOf(t.Elem())
		return func(f *Field, v reflect.Value, weight uint64) {
			for i := range v.Len() {
				add(f, unsafe.Pointer(v.Index(i).UnsafeAddr()), weight)
			}
		}
	case reflect.Map:
		addKey, addValue := w.adderOf(t.Key()), w.adderOf(t.Elem())
		return func(f *Field, v reflect.Value, weight uint64) {
			key, value := reflect.New(t.Key()), reflect.New(t.Elem())
			for it := v.MapRange(); it.Next(); {
				key.Elem().SetIterKey(it)
				value.Elem().SetIterValue(it)
				addKey(f, key.UnsafePointer(), weight)
				addValue(f, value.UnsafePointer(), weight)
			}
		}
	case reflect.Pointer:
		add := w.adderOf(t.Elem())
		return func(f *Field, v reflect.Value, weight uint64) {
			if !v.IsNil() {
				add(f, v.UnsafePointer(), weight)
			}
		}
	case reflect.Interface:
		return func(f *Field, v reflect.Value, weight uint64) {
			if !v.IsNil() && t.NumMethod() == 0 { // of an error, only the message is sent
				elem := reflect.New(v.Elem().Type())
				elem.Elem().Set(v.Elem())
				w.adderOf(v.Elem().Type())(f, elem.UnsafePointer(), weight)
			}
		}
	}
	return nil
}

// opaqueAdder covers the other types that could be keys, such as bool and netip.Addr, and ignores the rest.
func opaqueAdder(t reflect.Type) adder {
	hash, err := keyhash.For(t)
	if err != nil {
		return func(*Field, unsafe.Pointer, uint64) {}
	}

	var h keyhash.Hash
	return func(f *Field, p unsafe.Pointer, weight uint64) {
		h.Reset()
		hash(&h, reflect.NewAt(t, p).Elem())
		f.Hashes.add(h.Sum, weight)
	}
}

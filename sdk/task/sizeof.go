package task

import "reflect"

// Sizer is implemented by values that report their own size in bytes. Use it where
// reflection would misjudge the size, such as for non-Go memory or shared buffers. A result or
// actor that points to data that other goroutines modify must implement it, since [Sizeof] takes no locks.
type Sizer interface{ SizeBytes() int64 }

// These limits keep Sizeof to about a microsecond.
const (
	sizeDepth  = 6  // levels of nesting inspected
	sizeSample = 16 // elements sampled per container
)

// Sizeof estimates the memory that v occupies, in bytes. It samples the elements of large
// containers, and counts shared data once per reference.
func Sizeof(v any) int64 {
	switch v := v.(type) {
	case nil:
		return 0
	case bool, int8, uint8:
		return 1
	case int, int64, uint, uint64, float64:
		return 8
	case int32, uint32, float32:
		return 4
	case string:
		return 16 + int64(len(v))
	case []byte:
		return 24 + int64(cap(v))
	case []int:
		return 24 + 8*int64(cap(v))
	case []float64:
		return 24 + 8*int64(cap(v))
	case Sizer:
		return v.SizeBytes()
	}

	rv := reflect.ValueOf(v)
	return int64(rv.Type().Size()) + indirectSize(rv, sizeDepth)
}

// indirectSize returns the size of everything that a value points to.
func indirectSize(v reflect.Value, depth int) int64 {
	if depth == 0 || isSelfContained(v.Type()) {
		return 0
	}

	switch v.Kind() {
	case reflect.String:
		return int64(v.Len())
	case reflect.Slice:
		direct := int64(v.Cap()) * int64(v.Type().Elem().Size())
		return direct + indirectElemsSize(v, depth)
	case reflect.Array:
		return indirectElemsSize(v, depth)
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return 0
		}
		return int64(v.Elem().Type().Size()) + indirectSize(v.Elem(), depth-1)
	case reflect.Map:
		return indirectMapSize(v, depth)
	case reflect.Struct:
		var n int64
		for _, field := range v.Fields() {
			n += indirectSize(field, depth-1)
		}
		return n
	}

	return 0
}

func indirectElemsSize(v reflect.Value, depth int) int64 {
	n := v.Len()
	if n == 0 || (v.Kind() == reflect.Slice && isSelfContained(v.Type().Elem())) {
		return 0
	}

	step := max(1, n/sizeSample)
	var sum, sampled int64
	for i := 0; i < n; i += step {
		sum += indirectSize(v.Index(i), depth-1)
		sampled++
	}
	return sum * int64(n) / sampled
}

func indirectMapSize(v reflect.Value, depth int) int64 {
	n := int64(v.Len())
	t := v.Type()
	direct := n * int64(t.Key().Size()+t.Elem().Size()+8)
	if n == 0 || (isSelfContained(t.Key()) && isSelfContained(t.Elem())) {
		return direct
	}

	var sum, sampled int64
	for it := v.MapRange(); it.Next() && sampled < sizeSample; sampled++ {
		sum += indirectSize(it.Key(), depth-1) + indirectSize(it.Value(), depth-1)
	}
	return direct + sum*n/sampled
}

// isSelfContained reports whether values of type t refer to no other memory.
func isSelfContained(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array:
		return isSelfContained(t.Elem())
	case reflect.String, reflect.Slice, reflect.Pointer, reflect.Interface, reflect.Map, reflect.Struct:
		return false
	}
	return true
}

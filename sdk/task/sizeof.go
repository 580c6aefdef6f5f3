package task

import (
	"reflect"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/internal/promoted"
)

// Sizer is implemented by values that report their own size in bytes, also as part of another value.
// Use it for actors, for structs with locks, and where reflection would misjudge the size, such as for
// non-Go memory. SizeBytes must take any locks that it needs, and must not call [Sizeof] on a value that
// points back to its receiver.
type Sizer interface{ SizeBytes() int64 }

// These limits keep Sizeof much cheaper than creating the value.
const (
	sizeDepth      = 6        // levels of pointers, interfaces and containers inspected
	minSamples     = 16       // per container
	maxSamples     = 4096     // per container
	bytesPerSample = 64 << 10 // the estimated size that justifies another sample
)

// Sizeof estimates the memory that v occupies, in bytes. It samples the elements of large containers, and
// counts shared data once. It does not follow what other goroutines may modify: the fields of a struct
// that has a lock or an atomic value, and fields that are omitted from the encoding.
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
	w := sizeWalk{seen: map[memoryBlock]bool{}, arrays: map[uintptr]backingArray{}}
	return int64(rv.Type().Size()) + w.indirect(rv, sizeDepth)
}

// sizeWalk records what one call of Sizeof has counted.
type sizeWalk struct {
	seen     map[memoryBlock]bool
	arrays   map[uintptr]backingArray // by end address, which the slices of an array have in common
	sampling int                      // number of enclosing containers that are sampled
}

type memoryBlock struct {
	address uintptr
	size    int64
}

type backingArray struct{ size, counted int64 }

// indirect returns the size of what v points to, except for what was already counted.
func (w *sizeWalk) indirect(v reflect.Value, depth int) int64 {
	t := v.Type()
	plan := sizePlanOf(t)
	if depth == 0 || plan.isLeaf {
		return 0
	}

	if plan.isSizer {
		if s, ok := asSizer(v); ok {
			return max(0, s.SizeBytes()-int64(t.Size()))
		}
	}

	var size int64
	switch v.Kind() {
	case reflect.String:
		if w.isNegligible(int64(v.Len())) || w.visit(v, int64(v.Len())) {
			size = int64(v.Len())
		}
	case reflect.Slice:
		if backing := int64(v.Cap()) * int64(t.Elem().Size()); w.isNegligible(backing) {
			size = backing + w.elements(v, depth-1)
		} else if w.visit(v, int64(v.Len())*int64(t.Elem().Size())) {
			size = w.backing(v) + w.elements(v, depth-1)
		}
	case reflect.Array:
		size = w.elements(v, depth-1)
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() && (v.Kind() == reflect.Interface || w.visit(v, int64(t.Elem().Size()))) {
			size = int64(v.Elem().Type().Size()) + w.indirect(v.Elem(), depth-1)
		}
	case reflect.Map:
		if w.visit(v, 0) {
			size = w.entries(v, depth-1)
		}
	case reflect.Struct:
		for _, i := range plan.fields {
			size += w.indirect(v.Field(i), depth)
		}
	}
	return size
}

func asSizer(v reflect.Value) (Sizer, bool) {
	if v.CanAddr() {
		v = reflect.NewAt(v.Type(), v.Addr().UnsafePointer()) // unlike Addr, usable for unexported fields
	}
	if !v.CanInterface() {
		return nil, false
	}
	return reflect.TypeAssert[Sizer](v)
}

// isNegligible reports whether a block of memory may be counted twice. Recording it would cost more than
// the rest of a small value, and only matters if it is extrapolated.
func (w *sizeWalk) isNegligible(size int64) bool { return size < 64 && w.sampling == 0 }

// visit records the memory that v points to, and reports whether it is new.
func (w *sizeWalk) visit(v reflect.Value, size int64) bool {
	before := len(w.seen)
	w.seen[memoryBlock{v.Pointer(), size}] = true
	return len(w.seen) > before
}

// backing returns a slice's share of its backing array.
func (w *sizeWalk) backing(v reflect.Value) int64 {
	each := int64(v.Type().Elem().Size())
	size := int64(v.Cap()) * each
	end := v.Pointer() + uintptr(size)

	array := w.arrays[end]
	array.size = max(array.size, size)

	// More spare capacity than append leaves probably belongs to rows that are not sampled.
	if w.sampling > 0 && v.Cap() > 2*v.Len() {
		size = int64(v.Len()) * each
	}
	size = min(size, array.size-array.counted)

	array.counted += size
	w.arrays[end] = array
	return size
}

func (w *sizeWalk) elements(v reflect.Value, depth int) int64 {
	n := v.Len()
	if n == 0 || sizePlanOf(v.Type().Elem()).isLeaf {
		return 0
	}

	// A step near the golden ratio spreads any number of samples evenly. If it is coprime to n, none repeats.
	step := int(0.618034 * float64(n))
	for gcd(step, n) != 1 {
		step++
	}

	i := -step
	return w.sample(n, func() int64 {
		i = (i + step) % n
		return w.indirect(v.Index(i), depth)
	})
}

func gcd(a, b int) int {
	if b == 0 {
		return a
	}
	return gcd(b, a%b)
}

func (w *sizeWalk) entries(v reflect.Value, depth int) int64 {
	t := v.Type()
	direct := int64(v.Len()) * int64(t.Key().Size()+t.Elem().Size()+8)
	if v.Len() == 0 || (sizePlanOf(t.Key()).isLeaf && sizePlanOf(t.Elem()).isLeaf) {
		return direct
	}

	it := v.MapRange()
	return direct + w.sample(v.Len(), func() int64 {
		it.Next()
		return w.indirect(it.Key(), depth) + w.indirect(it.Value(), depth)
	})
}

// sample estimates the sum of n > 0 calls of next. It doubles the number of samples while much memory is at
// stake, and extrapolates only from the later half, since the earlier half has counted what elements share.
func (w *sizeWalk) sample(n int, next func() int64) int64 {
	if n > minSamples {
		w.sampling++
		defer func() { w.sampling-- }()
	}

	var sum, done int64
	for batch := int64(minSamples / 2); ; batch = done {
		before := sum
		for range min(batch, int64(n)-done) {
			sum += next()
			done++
		}

		left := int64(n) - done
		isEnough := done >= minSamples && sum/done*left <= done*bytesPerSample
		if left == 0 || isEnough || done >= maxSamples {
			return sum + (sum-before)*left/batch
		}
	}
}

// sizePlan says what Sizeof reads in the values of one type.
type sizePlan struct {
	isLeaf  bool  // there is nothing to read
	isSizer bool  // the type declares SizeBytes; a promoted method covers only the embedded field
	fields  []int // the struct fields to follow
}

var sizePlans typeCache[*sizePlan]

func sizePlanOf(t reflect.Type) *sizePlan { return sizePlans.get(t, newSizePlan) }

func newSizePlan(t reflect.Type) *sizePlan {
	p := &sizePlan{isSizer: reflect.PointerTo(t).Implements(reflect.TypeFor[Sizer]()) && promoted.IsDeclared(t, "SizeBytes")}
	switch t.Kind() {
	case reflect.String, reflect.Slice, reflect.Array, reflect.Pointer, reflect.Interface, reflect.Map:
		p.isLeaf = t == reflect.TypeFor[*time.Location]() // zones belong to the process
		return p
	case reflect.Struct:
		p.fields = sizedFields(t)
	}

	p.isLeaf = !p.isSizer && len(p.fields) == 0
	return p
}

func sizedFields(t reflect.Type) (fields []int) {
	// A future points to its client's state.
	isFuture := reflect.PointerTo(t).Implements(refType) && promoted.IsDeclared(t, "TaskKey")
	if isFuture || synchronizes(t) {
		return nil
	}

	// Reading a protobuf message writes to its internal state, and to submessages that are decoded lazily.
	isMessage := reflect.PointerTo(t).Implements(protoMethods.encoder) && promoted.IsDeclared(t, "ProtoReflect")
	_, isLazy := t.FieldByName("XXX_lazyUnmarshalInfo")
	for f := range t.Fields() {
		if hasPart(f.Type, synchronizes) && !sizePlanOf(f.Type).isSizer { // a Sizer's locks are its own
			return nil
		}

		isData := strings.Contains(string(f.Tag), "protobuf") || f.Name == "unknownFields"
		if isMessage && (!isData || (isLazy && f.Type.Kind() == reflect.Pointer)) {
			continue
		}
		if !isOmittedField(&f) && !sizePlanOf(f.Type).isLeaf {
			fields = append(fields, f.Index[0])
		}
	}
	return fields
}

// synchronizes reports whether t is, or points to, a type such as a lock or an atomic value.
func synchronizes(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.PkgPath() == "sync" || t.PkgPath() == "sync/atomic"
}

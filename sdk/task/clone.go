package task

import (
	"reflect"
	"time"
	"unsafe"

	"github.com/gdask/gdask/sdk/helper/sharedmemory"
)

// Clone returns a deep copy of v, which the caller may modify. Pointers that are equal within v are
// equal within the copy, and times in equal zones get the same Location. Futures, actors and errors are
// not copied, and the fields that encoding omits are zero. v must pass [CheckValue].
func Clone[T any](v T) (T, error) {
	plan := copyPlanOf(reflect.TypeFor[T]())
	if plan == nil {
		return v, nil
	}

	clone := new(v) // only allocated here, so that the return above is cheap
	var c cloner
	err := c.unshare(plan, unsafe.Pointer(clone))
	return *clone, err
}

// cloner holds the state of one call of Clone.
type cloner struct {
	zones  zoneMatcher
	copies map[pointee]unsafe.Pointer

	// Short slices without pointers are cut from a block, since allocating each would take longer than copying it.
	block     []uint64 // the unused rest
	blockSize int      // in words; it grows with the value, so that a small one pins little memory
}

// pointee identifies what a pointer refers to. A struct and its first field have the same address.
type pointee struct {
	address unsafe.Pointer
	typ     reflect.Type
}

// unshare turns the shallow copy at p into a deep one.
func (c *cloner) unshare(plan *copyPlan, p unsafe.Pointer) error {
	switch plan.compile() {
	case copyTime:
		t := (*time.Time)(p)
		if l := c.zones.replacement(*t); l != nil {
			*t = t.In(l)
		}
		return nil
	case copyEncoded:
		return reencode(plan.at(p))
	case copySlice:
		return c.unshareSlice(plan, p)
	case copyArray:
		return c.unshareElements(plan.elem, p, plan.typ.Len())
	case copyMap:
		return c.unshareMap(plan, plan.at(p))
	case copyPointer:
		return c.unsharePointer(plan, (*unsafe.Pointer)(p))
	case copyInterface:
		return c.unshareInterface(plan.at(p))
	default:
		return c.unshareFields(plan, p)
	}
}

func (c *cloner) unshareFields(plan *copyPlan, p unsafe.Pointer) error {
	for i := range plan.fields {
		f := &plan.fields[i]
		field := unsafe.Add(p, f.offset)
		if f.plan == nil { // it would otherwise depend on whether the value came from another process
			reflect.NewAt(f.typ, field).Elem().SetZero()
		} else if err := c.unshare(f.plan, field); err != nil {
			return err
		}
	}
	return nil
}

func (c *cloner) unsharePointer(plan *copyPlan, p *unsafe.Pointer) error {
	original := pointee{address: *p, typ: plan.typ.Elem()}
	if original.address == nil {
		return nil
	}
	if clone, ok := c.copies[original]; ok {
		*p = clone
		return nil
	}

	var err error
	if plan.elem != nil && plan.elem.compile() == copyEncoded { // not even a shallow copy is safe
		err = reencode(plan.at(unsafe.Pointer(p)))
	} else {
		*p = addressable(reflect.NewAt(original.typ, *p).Elem()).Addr().UnsafePointer()
		err = c.unshareElements(plan.elem, *p, 1)
	}

	if c.copies == nil {
		c.copies = map[pointee]unsafe.Pointer{}
	}
	c.copies[original] = *p
	return err
}

func (c *cloner) unshareInterface(v reflect.Value) error {
	if v.IsNil() {
		return nil
	}
	plan := copyPlanOf(v.Elem().Type())
	if plan == nil {
		return nil
	}

	elem := addressable(v.Elem())
	err := c.unshare(plan, elem.Addr().UnsafePointer())
	v.Set(elem)
	return err
}

func reencode(v reflect.Value) error {
	c := codecOf(v.Type())
	e := encoder{notes: true, types: true}
	if err := c.write(&e, v); err != nil {
		return err
	}

	v.SetZero()
	return c.read(&decoder{b: e.b}, v)
}

// sliceHeader has the layout of any slice.
type sliceHeader struct {
	data     unsafe.Pointer
	len, cap int
}

func (c *cloner) unshareSlice(plan *copyPlan, p unsafe.Pointer) error {
	s := (*sliceHeader)(p)
	if s.data == nil {
		return nil
	}

	size := s.len * plan.elemSize
	if plan.isFlat && size > 0 && size <= maxBlockPart {
		data := c.allocate(size)
		copy(unsafe.Slice((*byte)(data), size), unsafe.Slice((*byte)(s.data), size))
		*s = sliceHeader{data: data, len: s.len, cap: s.len}
		return nil
	}

	v := plan.at(p)
	if size >= FrameSize && isNumber(plan.typ.Elem().Kind()) && plan.elem == nil {
		clone, err := sliceFrom(sharedmemory.Clone(sliceBytes(v)), plan.typ)
		v.Set(clone)
		return err
	}

	clone := reflect.MakeSlice(plan.typ, s.len, s.len)
	reflect.Copy(clone, v)
	v.Set(clone)
	return c.unshareElements(plan.elem, s.data, s.len)
}

const (
	maxBlockPart  = 512     // bytes
	maxBlockWords = 2 << 10 // 16 KiB
)

// allocate returns aligned memory that must not hold pointers.
func (c *cloner) allocate(size int) unsafe.Pointer {
	words := (size + 7) / 8
	if len(c.block) < words {
		c.blockSize = min(max(2*c.blockSize, words), maxBlockWords)
		c.block = make([]uint64, c.blockSize)
	}

	data := unsafe.Pointer(&c.block[0])
	c.block = c.block[words:]
	return data
}

// unshareElements calls unshare for n consecutive values, unless plan is nil.
func (c *cloner) unshareElements(plan *copyPlan, first unsafe.Pointer, n int) error {
	if plan == nil {
		return nil
	}

	size := int(plan.typ.Size())
	for i := range n {
		if err := c.unshare(plan, unsafe.Add(first, i*size)); err != nil {
			return err
		}
	}
	return nil
}

func (c *cloner) unshareMap(plan *copyPlan, v reflect.Value) error {
	if v.IsNil() {
		return nil
	}

	clone := reflect.MakeMapWithSize(plan.typ, v.Len())
	key := reflect.New(plan.typ.Key())
	elem := reflect.New(plan.typ.Elem())
	for it := v.MapRange(); it.Next(); {
		key.Elem().SetIterKey(it)
		elem.Elem().SetIterValue(it)
		if err := c.unshareElements(plan.key, key.UnsafePointer(), 1); err != nil {
			return err
		}
		if err := c.unshareElements(plan.elem, elem.UnsafePointer(), 1); err != nil {
			return err
		}

		before := clone.Len()
		clone.SetMapIndex(key.Elem(), elem.Elem())
		if clone.Len() == before {
			return keyCollision(key.Elem().Interface())
		}
	}

	v.Set(clone)
	return nil
}

package task

import (
	"reflect"
	"sync"
	"unsafe"
)

// A copyPlan lists the parts of a type for which a shallow copy is not enough.
type copyPlan struct {
	typ  reflect.Type
	once sync.Once // sets the other fields on first use, to allow recursive types

	step      copyStep
	key, elem *copyPlan   // nil if a shallow copy is enough
	fields    []fieldCopy // of a struct
	elemSize  int         // of a slice, in bytes
	isFlat    bool        // it is a slice whose elements have no pointers and need no plan
	hasTimes  bool        // a value may contain times
}

type copyStep int

const (
	copyFields copyStep = iota
	copyTime
	copyEncoded
	copySlice
	copyArray
	copyMap
	copyPointer
	copyInterface
)

type fieldCopy struct {
	offset uintptr
	typ    reflect.Type
	plan   *copyPlan // nil if encoding omits the field
}

var copyPlans typeCache[*copyPlan]

// copyPlanOf returns nil if a shallow copy of a value of type t is enough.
func copyPlanOf(t reflect.Type) *copyPlan {
	return copyPlans.get(t, func(t reflect.Type) *copyPlan {
		if !needsCopyPlan(t) {
			return nil
		}
		return &copyPlan{typ: t}
	})
}

func needsCopyPlan(t reflect.Type) bool {
	if hasCustomEncoding(t) {
		return t == timeType || isMutable(t)
	}

	switch t.Kind() {
	case reflect.Array:
		return t.Len() > 0 && copyPlanOf(t.Elem()) != nil
	case reflect.Struct:
		return !t.Implements(refType) && len(fieldCopies(t)) > 0
	}
	return isMutable(t)
}

// isMutable reports whether a value of type t can be changed through a shallow copy of it.
func isMutable(t reflect.Type) bool {
	if t == timeType || t == errType || t.Implements(refType) {
		return false
	}

	switch t.Kind() {
	case reflect.Slice, reflect.Map, reflect.Pointer, reflect.Interface:
		return true
	case reflect.Array:
		return isMutable(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if f.Type.Size() > 0 && (isOmittedField(&f) || isMutable(f.Type)) {
				return true
			}
		}
	}
	return false
}

func fieldCopies(t reflect.Type) (fields []fieldCopy) {
	for f := range t.Fields() {
		if f.Type.Size() == 0 {
			continue
		}

		if isOmittedField(&f) {
			fields = append(fields, fieldCopy{offset: f.Offset, typ: f.Type})
		} else if plan := copyPlanOf(f.Type); plan != nil {
			fields = append(fields, fieldCopy{offset: f.Offset, typ: f.Type, plan: plan})
		}
	}
	return fields
}

// compile completes the plan, and returns its step.
func (p *copyPlan) compile() copyStep {
	p.once.Do(p.build)
	return p.step
}

func (p *copyPlan) build() {
	t := p.typ
	p.hasTimes = mayHoldTimes(t)

	switch {
	case t == timeType:
		p.step = copyTime
	case hasCustomEncoding(t): // only a type's own methods may read its private fields, which can hold caches
		p.step = copyEncoded
	case t.Kind() == reflect.Slice:
		p.step = copySlice
		p.elem = copyPlanOf(t.Elem())
		p.elemSize = int(t.Elem().Size())
		p.isFlat = p.elem == nil && !hasPart(t.Elem(), holdsPointer)
	case t.Kind() == reflect.Array:
		p.step = copyArray
		p.elem = copyPlanOf(t.Elem())
	case t.Kind() == reflect.Map:
		p.step = copyMap
		p.elem = copyPlanOf(t.Elem())
		if mayHoldTimes(t.Key()) { // keys are immutable, and a copy of another key might not equal the original
			p.key = copyPlanOf(t.Key())
		}
	case t.Kind() == reflect.Pointer:
		p.step = copyPointer
		p.elem = copyPlanOf(t.Elem())
	case t.Kind() == reflect.Interface:
		p.step = copyInterface
	default:
		p.fields = fieldCopies(t)
	}
}

// at returns the settable value at an address.
func (p *copyPlan) at(address unsafe.Pointer) reflect.Value {
	return reflect.NewAt(p.typ, address).Elem()
}

// holdsPointer reports whether a type is represented with a pointer, apart from its fields and elements.
func holdsPointer(t reflect.Type) bool {
	kind := t.Kind()
	return !isNumber(kind) && kind != reflect.Bool && kind != reflect.Struct && kind != reflect.Array
}

func mayHoldTimes(t reflect.Type) bool {
	matches := func(t reflect.Type) bool { return t == timeType || t == anyType }
	isOpaque := func(t reflect.Type) bool { return t != timeType && (hasCustomEncoding(t) || t.Implements(refType)) }
	return reaches(t, matches, isOpaque, map[reflect.Type]bool{})
}

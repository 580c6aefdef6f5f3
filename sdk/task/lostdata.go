package task

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"sync"

	"github.com/gdask/gdask/sdk/wire"
)

// LostDataError is the error of a value that another process would get without a part of
// its data.
type LostDataError struct {
	Type string // of the value, such as "main.Line"
	Why  string // which part, such as "field x of main.Point is not exported", and what to do
}

// Error implements error.
func (e *LostDataError) Error() string {
	return fmt.Sprintf("%s%s would not reach another process as it is: %s", articleFor(e.Type), e.Type, e.Why)
}

// CheckValue returns a *LostDataError if another process would get v without a part of its
// data. The rules are in the documentation of the package. Types are checked once, and
// values only where they hold interfaces or types that contain themselves.
func CheckValue(v any) error { return checkValue(v, nil, true) }

// CheckValueAs is [CheckValue] for a value whose receiver knows only that it is a t, such as any.
func CheckValueAs(v any, t reflect.Type) error { return checkValue(v, t, true) }

// checkValue is CheckValueAs. Without types the receiver needs none of Go.
func checkValue(v any, t reflect.Type, types bool) error {
	switch v.(type) {
	case nil, bool, int, float64, string, []byte, []int, []float64, []string:
		return nil
	case literal, wire.Opaque, *wire.Opaque: // encoded already, or refused by the encoder
		return nil
	}
	if t == errType {
		return nil // errors travel as their text
	}
	rv := reflect.ValueOf(v)
	why := ""
	if types && t != nil && t.Kind() == reflect.Interface {
		why = unknownType(rv.Type())
	}
	if why == "" {
		why = (&lossFinder{types}).inValue(rv, maxDepth)
	}
	if why != "" {
		return &LostDataError{Type: rv.Type().String(), Why: why}
	}
	return nil
}

// CheckType returns a *LostDataError if no value of the type could reach another process
// as it is.
func CheckType(t reflect.Type) error {
	why := lossesOf(t).why
	if t.Kind() == reflect.Interface && t.NumMethod() > 0 && t != errType && !t.Implements(refType) {
		why = "it is an interface, and the receiver cannot know which type to make; use the type itself, or any for plain values"
	}
	if why != "" {
		return &LostDataError{Type: t.String(), Why: why}
	}
	return nil
}

// losses is what is known about the values of one type.
type losses struct {
	why string // what each value would lose; "" for nothing
	// byValue says that the type has interfaces, tables or arrays inside, or contains itself. Then each value
	// has to be looked at.
	byValue bool
}

// mayLoseData says that values of the type need CheckValue.
func mayLoseData(t reflect.Type) bool {
	l := lossesOf(t)
	return l.byValue || l.why != ""
}

var lossesByType sync.Map // of reflect.Type to losses

func lossesOf(t reflect.Type) losses {
	if known, ok := lossesByType.Load(t); ok {
		l, _ := known.(losses)
		return l
	}
	l := findLosses(t, map[reflect.Type]bool{})
	lossesByType.Store(t, l)
	return l
}

// findLosses looks at a type and its parts. open has the types that t is a part of.
func findLosses(t reflect.Type, open map[reflect.Type]bool) losses {
	if why := leftOutByEmbedded(t); why != "" || encodesItself(t) {
		return losses{why: why}
	}
	if open[t] || t == tableType || isArray(t) {
		return losses{byValue: true}
	}
	open[t] = true
	defer delete(open, t)
	switch t.Kind() {
	case reflect.Interface:
		return losses{byValue: t != errType} // errors travel as their text
	case reflect.Slice, reflect.Array, reflect.Pointer:
		return findLosses(t.Elem(), open)
	case reflect.Map:
		key, elem := findLosses(t.Key(), open), findLosses(t.Elem(), open)
		if key.why == "" && holdsPointer(t.Key()) {
			key.why = fmt.Sprintf("the keys of %s have pointers, which are others in another process; use the values themselves as keys", withArticle(t))
		}
		if key.why != "" {
			return key
		}
		return losses{why: elem.why, byValue: key.byValue || elem.byValue}
	case reflect.Struct:
		return findLostFields(t, open)
	}
	if hasNoEncoding(t.Kind()) {
		return losses{why: withArticle(t) + " cannot leave its process"}
	}
	return losses{}
}

// hasNoEncoding says that values of the kind are refused when they are encoded.
func hasNoEncoding(k reflect.Kind) bool {
	switch k {
	case reflect.Chan, reflect.Func, reflect.UnsafePointer, reflect.Uintptr, reflect.Complex64, reflect.Complex128:
		return true
	}
	return false
}

func findLostFields(t reflect.Type, open map[reflect.Type]bool) losses {
	var all losses
	for f := range t.Fields() {
		if leftOutOnPurpose(&f) {
			continue
		}
		if !f.IsExported() && !(f.Anonymous && f.Type.Kind() == reflect.Struct) {
			return losses{why: fmt.Sprintf("field %s of %s is not exported; export it, or tag it `msgpack:\"-\"` if it may get lost, "+
				"or give %s MarshalBinary and UnmarshalBinary", f.Name, t, t)}
		}
		if hasNoEncoding(f.Type.Kind()) {
			return losses{why: fmt.Sprintf("field %s of %s is %s, which cannot leave its process; tag it `msgpack:\"-\"` to leave it out, "+
				"or give %s MarshalBinary and UnmarshalBinary", f.Name, t, withArticle(f.Type), t)}
		}
		l := findLosses(f.Type, open)
		if l.why != "" {
			return l
		}
		all.byValue = all.byValue || l.byValue
	}
	all.why = layoutOf(t).clash
	return all
}

// holdsPointer reports whether values of a type that can be a key have pointers inside.
func holdsPointer(t reflect.Type) bool {
	switch {
	case encodesItself(t):
		return false
	case t.Kind() == reflect.Array:
		return holdsPointer(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if holdsPointer(f.Type) {
				return true
			}
		}
	}
	return t.Kind() == reflect.Pointer
}

// leftOutOnPurpose says that a field has no data, or that its tag leaves it out.
func leftOutOnPurpose(f *reflect.StructField) bool {
	if name, _ := tagOf(f); f.Name == "_" || name == "-" {
		return true
	}
	switch f.Type {
	case reflect.TypeFor[sync.Mutex](), reflect.TypeFor[sync.RWMutex](), reflect.TypeFor[sync.WaitGroup](),
		reflect.TypeFor[sync.Once](), reflect.TypeFor[sync.Pool]():
		return true
	}
	return !f.IsExported() && f.Type.Size() == 0
}

// encodesItself says that values of a type have methods for that.
func encodesItself(t reflect.Type) bool { return methodsOf(t) != nil }

// leftOutByEmbedded finds structs that have their encoding only from an embedded field, as
// struct{ time.Time; Name string } has: it would leave out all other fields.
func leftOutByEmbedded(t reflect.Type) string {
	m := findMethods(t)
	if m == nil || t.Kind() != reflect.Struct || declares(t, m.encoderName) {
		return ""
	}
	var from, other string
	for f := range t.Fields() {
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case f.Anonymous && from == "" && findMethods(inner) != nil:
			from = f.Name
		case !leftOutOnPurpose(&f):
			other = f.Name
		}
	}
	if from == "" || other == "" {
		return ""
	}
	return fmt.Sprintf("%s has the %s of its embedded %s, which leaves out the field %s; give the field %s a name instead of embedding it, "+
		"or give %s a %s of its own", t, m.encoderName, from, other, from, t, m.encoderName)
}

// declares says that the method was written for the type itself. The compiler generates
// those that come from embedded fields, and they have no file.
func declares(t reflect.Type, method string) bool {
	m, ok := t.MethodByName(method)
	if !ok {
		m, ok = reflect.PointerTo(t).MethodByName(method)
	}
	if !ok {
		return false
	}
	f := runtime.FuncForPC(m.Func.Pointer())
	if f == nil {
		return true
	}
	file, _ := f.FileLine(f.Entry())
	return file != "<autogenerated>"
}

// lossFinder looks for what values would lose.
type lossFinder struct {
	types bool // the receiver needs the types of values in interfaces
}

// inValue says what a value would lose, or returns "". It looks at most depth levels
// deep.
func (l *lossFinder) inValue(v reflect.Value, depth int) string {
	known := lossesOf(v.Type())
	if known.why != "" || !known.byValue {
		return known.why
	}
	if depth == 0 {
		return fmt.Sprintf("it nests deeper than %d levels, or contains itself; use keys or indexes in place of pointers", maxDepth)
	}
	switch {
	case v.Type() == tableType:
		return tableProblem(v.Bytes())
	case isArray(v.Type()):
		return shapeProblem(partsOfArray(v))
	}
	switch v.Kind() {
	case reflect.Interface:
		return l.inInterface(v, depth)
	case reflect.Pointer:
		if !v.IsNil() {
			return l.inValue(v.Elem(), depth-1)
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if why := l.inValue(v.Index(i), depth-1); why != "" {
				return why
			}
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			if k := it.Key(); k.Kind() == reflect.Interface && !k.IsNil() && holdsPointer(k.Elem().Type()) {
				return fmt.Sprintf("a key of %s has a pointer, which is another one in another process", withArticle(v.Type()))
			}
			if why := l.inValue(it.Key(), depth-1) + l.inValue(it.Value(), depth-1); why != "" {
				return why
			}
		}
	case reflect.Struct:
		for f, field := range v.Fields() {
			if leftOutOnPurpose(&f) {
				continue
			}
			if why := l.inValue(field, depth-1); why != "" {
				if !strings.HasPrefix(why, "field ") { // the innermost one is named
					why = fmt.Sprintf("field %s of %s: %s", f.Name, v.Type(), why)
				}
				return why
			}
		}
	}
	return ""
}

// inInterface looks at the value in an interface. Only any and error can be decoded:
// nothing tells the receiver which type another interface had.
func (l *lossFinder) inInterface(v reflect.Value, depth int) string {
	if v.IsNil() {
		return ""
	}
	t := v.Elem().Type()
	if v.NumMethod() > 0 && !t.Implements(refType) {
		return fmt.Sprintf("it holds %s as the interface %s, and the receiver cannot know which type to make; "+
			"use the type itself in place of the interface", withArticle(t), v.Type())
	}
	if why := l.inValue(v.Elem(), depth-1); why != "" || !l.types {
		return why
	}
	return unknownType(t)
}

// unknownType says why a receiver that sees a value as an any could not make the type, or returns "".
func unknownType(t reflect.Type) string {
	if _, ok := nameForReceiver(t); ok || t.Implements(refType) {
		return ""
	}
	return fmt.Sprintf("it holds %s as an any, and the receiver cannot find that type by its name; "+
		"declare it outside of functions, with a name of its own", withArticle(t))
}

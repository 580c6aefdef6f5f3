package task

import (
	"fmt"
	"reflect"
	"sync"

	"github.com/gdask/gdask/sdk/internal/promoted"
	"github.com/gdask/gdask/sdk/wire"
)

// LostDataError is returned for a value that would lose data when sent to another process.
type LostDataError struct {
	Type string // the value's type, such as "main.Line"
	Why  string // the problem and its fix, such as "field x of main.Point is not exported"
}

// Error implements error.
func (e *LostDataError) Error() string {
	return fmt.Sprintf("cannot send %s%s to another process: %s", articleFor(e.Type), e.Type, e.Why)
}

// CheckValue returns a *LostDataError if v would lose data when sent to another process.
// See the package documentation for the rules. The check is cached per type; values are
// only inspected if they contain interfaces or recursive types.
func CheckValue(v any) error { return checkValue(v, nil, true) }

// CheckValueAs is like [CheckValue], for a value that the receiver only knows as type t,
// such as any.
func CheckValueAs(v any, t reflect.Type) error { return checkValue(v, t, true) }

// checkValue implements CheckValueAs. If types is false, the receiver does not need Go
// type information.
func checkValue(v any, t reflect.Type, types bool) error {
	switch v.(type) {
	case nil, bool, int, float64, string, []byte, []int, []float64, []string:
		return nil
	case literal, wire.Opaque, *wire.Opaque: // already encoded, or rejected by the encoder
		return nil
	}

	if t == errType {
		return nil // errors are sent as their message
	}

	rv := reflect.ValueOf(v)
	finder := lossFinder{types: types}
	reason := finder.inValue(rv, maxDepth)
	if reason == "" && types && t != nil && t.Kind() == reflect.Interface {
		reason = unknownType(rv.Type())
	}
	if reason != "" {
		return &LostDataError{Type: rv.Type().String(), Why: reason}
	}
	return nil
}

// CheckType returns a *LostDataError if no value of type t can be sent to another process
// intact.
func CheckType(t reflect.Type) error {
	reason := lossesOf(t).reason
	if t.Kind() == reflect.Interface && t.NumMethod() > 0 && t != errType && !t.Implements(refType) {
		reason = "it is an interface, so the receiver cannot determine the concrete type; " +
			"use the concrete type, or any for plain values"
	}
	if reason != "" {
		return &LostDataError{Type: t.String(), Why: reason}
	}
	return nil
}

// losses is the result of analyzing a type for data loss.
type losses struct {
	reason     string // what every value would lose; "" if nothing
	namesField bool   // why names the struct field at fault

	// byValue is set if the type is recursive or contains interfaces, tables or arrays,
	// so each value must be inspected.
	byValue bool
}

// mayLoseData reports whether values of type t must be checked with CheckValue.
func mayLoseData(t reflect.Type) bool {
	l := lossesOf(t)
	return l.byValue || l.reason != ""
}

var lossesByType typeCache[losses]

func lossesOf(t reflect.Type) losses {
	return lossesByType.get(t, func(t reflect.Type) losses { return findLosses(t, map[reflect.Type]bool{}) })
}

// findLosses analyzes t recursively. open holds the enclosing types.
func findLosses(t reflect.Type, open map[reflect.Type]bool) losses {
	if hasCustomEncoding(t) {
		return losses{}
	}
	if reason := omittedByEmbedded(t); reason != "" {
		return losses{reason: reason}
	}
	if open[t] || t == tableType || isArray(t) {
		return losses{byValue: true}
	}

	open[t] = true
	defer delete(open, t)

	switch t.Kind() {
	case reflect.Interface:
		return losses{byValue: t != errType} // errors are sent as their message
	case reflect.Slice, reflect.Array, reflect.Pointer:
		return findLosses(t.Elem(), open)
	case reflect.Map:
		key := findLosses(t.Key(), open)
		elem := findLosses(t.Elem(), open)
		if key.reason == "" && containsPointer(t.Key()) {
			key.reason = fmt.Sprintf("the keys of %s contain pointers, which lose their identity in another process; use the "+
				"values themselves as keys", withArticle(t))
		}
		if key.reason != "" {
			return key
		}
		return losses{reason: elem.reason, namesField: elem.namesField, byValue: key.byValue || elem.byValue}
	case reflect.Struct:
		return findLostFields(t, open)
	}

	if hasNoEncoding(t.Kind()) {
		return losses{reason: withArticle(t) + " cannot be serialized"}
	}

	return losses{}
}

// hasNoEncoding reports whether values of kind k cannot be encoded.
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
		if isOmittedField(&f) {
			continue
		}

		// Reflection can reach the fields of an unexported embedded struct, but not its methods.
		embeddedStruct := f.Anonymous && f.Type.Kind() == reflect.Struct && !methodsOf(f.Type).isFallback()
		if !f.IsExported() && !embeddedStruct {
			reason := fmt.Sprintf("field %s of %s is not exported; export it, tag it `msgpack:\"-\"` to omit it, or "+
				"implement MarshalBinary and UnmarshalBinary for %s", f.Name, t, t)
			return losses{reason: reason, namesField: true}
		}
		if hasNoEncoding(f.Type.Kind()) {
			reason := fmt.Sprintf("field %s of %s is %s, which cannot be serialized; tag it `msgpack:\"-\"` to omit "+
				"it, or implement MarshalBinary and UnmarshalBinary for %s", f.Name, t, withArticle(f.Type), t)
			return losses{reason: reason, namesField: true}
		}

		l := findLosses(f.Type, open)
		if l.reason != "" {
			return l
		}
		all.byValue = all.byValue || l.byValue
	}

	all.reason = layoutOf(t).nameConflict
	return all
}

// containsPointer reports whether the map key type t contains pointers.
func containsPointer(t reflect.Type) bool {
	switch {
	case hasCustomEncoding(t):
		return false
	case t.Kind() == reflect.Array:
		return containsPointer(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if containsPointer(f.Type) {
				return true
			}
		}
	}
	return t.Kind() == reflect.Pointer
}

// isOmittedField reports whether a field holds no data or is omitted by its tag.
func isOmittedField(f *reflect.StructField) bool {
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

// hasCustomEncoding reports whether t has custom encoding methods.
func hasCustomEncoding(t reflect.Type) bool { return methodsOf(t) != nil }

// omittedByEmbedded detects structs that inherit their encoding from an embedded field,
// such as struct{ time.Time; Name string }. That encoding would drop all other fields.
func omittedByEmbedded(t reflect.Type) string {
	m := findMethods(t)
	if m == nil || t.Kind() != reflect.Struct || promoted.IsDeclared(t, m.encoderName) {
		return ""
	}

	var embedded, omitted string
	for f := range t.Fields() {
		inner := f.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}

		switch {
		case f.Anonymous && embedded == "" && findMethods(inner) != nil:
			embedded = f.Name
		case !isOmittedField(&f):
			omitted = f.Name
		}
	}

	if embedded == "" || omitted == "" {
		return ""
	}

	return fmt.Sprintf("%s inherits %s from its embedded %s, which omits field %s; "+
		"make %s a named field, or give %s its own %s", t, m.encoderName, embedded, omitted, embedded, t, m.encoderName)
}

// lossFinder inspects values for data loss.
type lossFinder struct {
	types      bool // the receiver needs the types of interface values
	namesField bool // the loss that was found names a struct field
}

// inValue describes what v would lose, or returns "". It descends at most depth levels.
func (l *lossFinder) inValue(v reflect.Value, depth int) string {
	known := lossesOf(v.Type())
	if known.reason != "" || !known.byValue {
		l.namesField = l.namesField || known.namesField
		return known.reason
	}

	if depth == 0 {
		return fmt.Sprintf("it is cyclic or nested deeper than %d levels; use keys or indexes instead of pointers",
			maxDepth)
	}

	switch {
	case v.Type() == tableType:
		return tableProblem(v.Bytes())
	case isArray(v.Type()):
		return shapeProblem(arrayParts(v))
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
			if reason := l.inValue(v.Index(i), depth-1); reason != "" {
				return reason
			}
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			if k := it.Key(); k.Kind() == reflect.Interface && !k.IsNil() && containsPointer(k.Elem().Type()) {
				return fmt.Sprintf("a key of %s contains a pointer, which loses its identity in another process",
					withArticle(v.Type()))
			}
			if reason := l.inValue(it.Key(), depth-1) + l.inValue(it.Value(), depth-1); reason != "" {
				return reason
			}
		}
	case reflect.Struct:
		for f, field := range v.Fields() {
			if isOmittedField(&f) {
				continue
			}

			if reason := l.inValue(field, depth-1); reason != "" {
				if !l.namesField { // only name the innermost field
					l.namesField = true
					reason = fmt.Sprintf("field %s of %s: %s", f.Name, v.Type(), reason)
				}
				return reason
			}
		}
	}

	return ""
}

// inInterface inspects the value in an interface. Only any and error can be decoded; for
// other interfaces, the receiver cannot determine the concrete type.
func (l *lossFinder) inInterface(v reflect.Value, depth int) string {
	if v.IsNil() {
		return ""
	}

	t := v.Elem().Type()
	if v.NumMethod() > 0 && !t.Implements(refType) {
		return fmt.Sprintf("it holds %s in the interface %s, so the receiver cannot determine the concrete type; use the "+
			"concrete type instead of the interface", withArticle(t), v.Type())
	}

	if reason := l.inValue(v.Elem(), depth-1); reason != "" || !l.types {
		return reason
	}
	return unknownType(t)
}

// unknownType describes why a receiver could not reconstruct type t from an any, or returns "".
func unknownType(t reflect.Type) string {
	if _, ok := nameForReceiver(t); ok || t.Implements(refType) {
		return ""
	}
	return fmt.Sprintf("it holds %s in an any, and the receiver cannot look up that type by name; "+
		"declare it at package level with a unique name", withArticle(t))
}

package task

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/wire"
)

// CodecError describes why a value would not survive encoding and decoding.
type CodecError struct {
	Type string // the value's type
	Why  string // the part that cannot be encoded
}

// Error implements error.
func (e *CodecError) Error() string {
	text := fmt.Sprintf("task: %s%s cannot be encoded and decoded without loss: %s", articleFor(e.Type), e.Type, e.Why)
	if strings.HasSuffix(e.Why, keyRemedy) {
		return text
	}
	return text + "; export its fields, or implement MarshalBinary and UnmarshalBinary"
}

// CheckRoundTrip returns a *CodecError if v would change when encoded with [EncodeValue]
// and decoded as its [RoundTripType]. Types with a custom encoding are trusted, except as map keys.
// Encoding for another process is less strict, and omits fields that have no encoding.
func CheckRoundTrip(v any) error {
	switch v := v.(type) {
	case nil, wire.Opaque:
		return nil
	case []any, map[string]any:
		if reason := dynamicProblem(v, 0); reason != "" {
			return &CodecError{Type: fmt.Sprintf("%T", v), Why: reason}
		}
		return nil
	}

	t := reflect.TypeOf(v)
	if reason := roundTripProblem(t, nil); reason != "" {
		return &CodecError{Type: t.String(), Why: reason}
	}
	if reason := changedKey(reflect.ValueOf(v)); reason != "" {
		return &CodecError{Type: t.String(), Why: reason}
	}
	return nil
}

// RoundTripType returns the type that the encoded v should be decoded as.
func RoundTripType(v any) reflect.Type {
	switch v.(type) {
	case nil, []any, map[string]any:
		return anyType // element types are inferred from the data
	}
	return reflect.TypeOf(v)
}

// dynamicProblem describes why v would have a different type after decoding, or returns "".
func dynamicProblem(v any, depth int) string {
	if depth >= maxDepth {
		return "it is nested too deeply"
	}

	switch v := v.(type) {
	case nil, bool, int, float64, string, []byte:
		return ""
	case []any:
		for _, x := range v {
			if reason := dynamicProblem(x, depth+1); reason != "" {
				return reason
			}
		}
		return ""
	case map[string]any:
		for _, x := range v {
			if reason := dynamicProblem(x, depth+1); reason != "" {
				return reason
			}
		}
		return ""
	}

	return fmt.Sprintf("it holds %s in an any", withArticle(reflect.TypeOf(v)))
}

// roundTripProblem describes the part of t that cannot be encoded, or returns "". open
// holds the enclosing types.
func roundTripProblem(t reflect.Type, open []reflect.Type) string {
	if hasCustomEncoding(t) {
		return ""
	}
	if slices.Contains(open, t) {
		return fmt.Sprintf("%s is recursive, so its values may be cyclic", t)
	}

	open = append(open, t)

	switch t.Kind() {
	case reflect.Pointer:
		return pointerProblem(t, open)
	case reflect.Slice, reflect.Array:
		return roundTripProblem(t.Elem(), open)
	case reflect.Map:
		if reason := roundTripProblem(t.Key(), open); reason != "" {
			return reason
		}
		return roundTripProblem(t.Elem(), open)
	case reflect.Struct:
		return fieldProblem(t, open)
	case reflect.Interface, reflect.Chan, reflect.Func, reflect.UnsafePointer, reflect.Uintptr,
		reflect.Complex64, reflect.Complex128:
		return "it holds " + withArticle(t)
	}

	return ""
}

// pointerProblem rejects pointers to nilable types, because a nil pointer and a pointer
// to nil would be indistinguishable after decoding.
func pointerProblem(t reflect.Type, open []reflect.Type) string {
	switch t.Elem().Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return fmt.Sprintf("it holds %s, for which nil and a pointer to nil are indistinguishable", withArticle(t))
	}
	return roundTripProblem(t.Elem(), open)
}

func fieldProblem(t reflect.Type, open []reflect.Type) string {
	for f := range t.Fields() {
		switch {
		case !f.IsExported():
			return fmt.Sprintf("field %s of %s is not exported", f.Name, t)
		case f.Tag.Get("msgpack") == "-":
			return fmt.Sprintf("field %s of %s is omitted by its tag", f.Name, t)
		}

		if reason := roundTripProblem(f.Type, open); reason != "" {
			return reason
		}
	}
	return ""
}

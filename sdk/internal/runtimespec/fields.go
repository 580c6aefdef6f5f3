package runtimespec

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// field is a struct field, named as in encoding/json.
type field struct {
	reflect.StructField // Index includes embedded structs
	name                string
	omitEmpty, omitZero bool
}

// layout lists the fields of a struct type.
type layout struct {
	fields     []field
	names      []string
	unexported []reflect.StructField // except those omitted on purpose
}

var layouts sync.Map // map[reflect.Type]*layout

func layoutOf(t reflect.Type) *layout {
	if l, ok := layouts.Load(t); ok {
		return l.(*layout)
	}
	l := &layout{}
	l.add(t, nil, nil)
	layouts.Store(t, l)
	return l
}

// add adds the fields of t, which is embedded at the given index path in the types outer.
func (l *layout) add(t reflect.Type, path []int, outer []reflect.Type) {
	if slices.Contains(outer, t) {
		return
	}

	for f := range t.Fields() {
		f.Index = slices.Concat(path, f.Index)
		tag := strings.Split(f.Tag.Get("json"), ",")
		inner := f.Type
		if inner.Kind() == reflect.Pointer && f.IsExported() {
			inner = inner.Elem()
		}

		switch {
		case f.Tag.Get("json") == "-" || f.Name == "_":
		case f.Anonymous && tag[0] == "" && inner.Kind() == reflect.Struct && inner != timeType:
			l.add(inner, f.Index, append(outer, t))
		case !f.IsExported():
			l.unexported = append(l.unexported, f)
		default:
			l.put(field{
				StructField: f,
				name:        cmp.Or(tag[0], f.Name),
				omitEmpty:   slices.Contains(tag[1:], "omitempty"),
				omitZero:    slices.Contains(tag[1:], "omitzero"),
			})
		}
	}
}

// put adds a field. Of two fields with the same name, the less deeply embedded one wins.
func (l *layout) put(f field) {
	switch i := slices.Index(l.names, f.name); {
	case i < 0:
		l.fields = append(l.fields, f)
		l.names = append(l.names, f.name)
	case len(f.Index) < len(l.fields[i].Index):
		l.fields[i] = f
	}
}

// find returns the position of the field for a map key, or -1. Go functions encode their
// results by Go field name, so that matches too. Case, "-" and "_" matter only if needed.
func (l *layout) find(key string) int {
	if i := slices.Index(l.names, key); i >= 0 {
		return i
	}
	folded := fold(key)
	return slices.IndexFunc(l.fields, func(f field) bool { return f.Name == key || fold(f.name) == folded })
}

var separators = strings.NewReplacer("-", "", "_", "")

func fold(name string) string { return strings.ToLower(separators.Replace(name)) }

func (f *field) isRequired() bool { return f.Tag.Get("required") == "true" }

// isRaw reports whether the field's strings may hold any bytes, as file names do. Those that
// are not valid UTF-8 are sent as bytes, and numbers are accepted in their decimal form.
func (f *field) isRaw() bool { return f.Tag.Get("raw") == "true" }

// isOptional reports whether the field's declaration shows that it may be absent.
func (f *field) isOptional() bool {
	return f.omitEmpty || f.omitZero || f.Type.Kind() == reflect.Pointer
}

// omits reports whether the field is left out if it has the value v.
func (f *field) omits(v reflect.Value) bool {
	if f.omitEmpty && (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) {
		return v.Len() == 0
	}
	return (f.omitZero || (f.omitEmpty && v.Kind() != reflect.Struct)) && v.IsZero()
}

// in returns the field within the struct v, allocating embedded structs as needed.
func (f *field) in(v reflect.Value) reflect.Value {
	for _, i := range f.Index {
		if v.Kind() == reflect.Pointer {
			if v.IsNil() {
				v.Set(reflect.New(v.Type().Elem()))
			}
			v = v.Elem()
		}
		v = v.Field(i)
	}
	return v
}

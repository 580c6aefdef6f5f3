package configstruct

import (
	"reflect"
	"slices"
	"strings"
)

// structField is a struct field and its name in the configuration.
type structField struct {
	reflect.StructField
	name  string
	index []int // index path, including embedded structs
}

type fields []structField

// fieldsOf returns the fields of a struct that encoding/json would use, including
// promoted fields.
func fieldsOf(t reflect.Type) fields { return appendFields(nil, t, nil) }

func appendFields(known fields, t reflect.Type, path []int) fields {
	for i := range t.NumField() {
		f := t.Field(i)
		index := slices.Concat(path, []int{i})
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case promoted(f) && len(path) < maxDepth:
			inner := f.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			known = appendFields(known, inner, index)
		case f.IsExported() && name != "-":
			if name == "" {
				name = f.Name
			}
			known = known.with(structField{StructField: f, name: name, index: index})
		}
	}

	return known
}

// with adds a field. If two fields have the same name, the less deeply embedded one wins.
func (known fields) with(f structField) fields {
	for i := range known {
		if known[i].name == f.name {
			if len(f.index) < len(known[i].index) {
				known[i] = f
			}
			return known
		}
	}
	return append(known, f)
}

// promoted reports whether encoding/json promotes the fields of embedded struct f.
func promoted(f reflect.StructField) bool {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	isPointer := f.Type.Kind() == reflect.Pointer && f.Type.Elem().Kind() == reflect.Struct && f.IsExported()
	return f.Anonymous && name == "" && (isPointer || f.Type.Kind() == reflect.Struct)
}

// find returns the field that matches name, or nil. As in encoding/json, case is ignored,
// and so is the difference between - and _.
func (known fields) find(name string) *structField {
	var similar *structField
	for i := range known {
		if known[i].name == name {
			return &known[i]
		}
		if similar == nil && simple(known[i].name) == simple(name) {
			similar = &known[i]
		}
	}
	return similar
}

// simple normalizes the spelling of a name.
func simple(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }

// in returns the field within v, allocating embedded structs as needed.
func (f *structField) in(v reflect.Value) reflect.Value {
	for _, i := range f.index {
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

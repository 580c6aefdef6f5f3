package task

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"
)

// layout describes how a struct type is encoded as a msgpack map. Keys are field or tag
// names, and the fields of embedded structs are flattened. The rules follow
// github.com/vmihailenco/msgpack.
type layout struct {
	typ          reflect.Type
	fields       []structField
	byName       map[string]int // index in fields, by name or alias
	asArray      bool
	simple       bool   // no field is omitted or embedded
	nameConflict string // error message if two fields have the same name
}

type structField struct {
	name     string
	jsonName string // name in the json tag, if any
	head     []byte // msgpack-encoded name
	index    []int
	embedded bool // behind an embedded pointer, which stays nil if all its fields are absent
	omitZero bool
	codec    *codec
}

var layouts typeCache[*layout]

func layoutOf(t reflect.Type) *layout {
	return layouts.get(t, func(t reflect.Type) *layout { return newLayout(t, nil) })
}

// newLayout returns the layout of t. outer lists the types that embed t.
func newLayout(t reflect.Type, outer []reflect.Type) *layout {
	l := &layout{typ: t, byName: map[string]int{}, simple: true}
	l.add(append(slices.Clip(outer), t))
	for _, f := range l.fields {
		l.simple = l.simple && len(f.index) == 1 && !f.omitZero
	}
	return l
}

// tagOf returns the name and options in a field's msgpack tag.
func tagOf(f *reflect.StructField) (name string, options []string) {
	parts := strings.Split(f.Tag.Get("msgpack"), ",")
	return parts[0], parts[1:]
}

func jsonNameOf(f *reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// similar returns the position of the field for a key that names none exactly, or -1. Values
// from other languages use a field's json name, or its name in another case.
func (l *layout) similar(key string) int {
	i := slices.IndexFunc(l.fields, func(f structField) bool {
		return f.jsonName == key && key != "" && key != "-"
	})
	if i >= 0 {
		return i
	}

	key = withoutSeparators.Replace(key)
	return slices.IndexFunc(l.fields, func(f structField) bool {
		if f.jsonName == "-" {
			return false
		}
		name := cmp.Or(f.jsonName, f.name)
		return strings.EqualFold(withoutSeparators.Replace(name), key)
	})
}

var withoutSeparators = strings.NewReplacer("-", "", "_", "")

// add adds the fields of the last type in types.
func (l *layout) add(types []reflect.Type) {
	t := l.typ
	declared := map[string]bool{} // names of non-embedded fields, which take precedence
	omitAll := false
	for f := range t.Fields() {
		_, options := tagOf(&f)
		if f.Name == "_msgpack" {
			l.asArray = slices.Contains(options, "as_array") || slices.Contains(options, "asArray")
			omitAll = slices.Contains(options, "omitempty")
		}

		if !f.Anonymous && f.IsExported() {
			declared[encodedName(f)] = true
		}
	}

	for f := range t.Fields() {
		if isOmittedField(&f) || (!f.IsExported() && !f.Anonymous) {
			continue
		}

		_, options := tagOf(&f)
		if f.Anonymous && !slices.Contains(options, "noinline") && l.inline(&f, declared, types) {
			continue
		}

		l.addField(structField{
			name:     encodedName(f),
			jsonName: jsonNameOf(&f),
			index:    f.Index,
			codec:    codecOf(f.Type),
			omitZero: omitAll || slices.Contains(options, "omitempty"),
		})

		for _, option := range options {
			if alias, ok := strings.CutPrefix(option, "alias:"); ok {
				l.byName[alias] = len(l.fields) - 1
			}
		}
	}
}

func (l *layout) addField(f structField) {
	if other, ok := l.byName[f.name]; ok && l.nameConflict == "" {
		l.nameConflict = fmt.Sprintf("fields %s and %s have the same encoded name %q; rename one with a `msgpack:\"...\"` tag",
			l.typ.FieldByIndex(l.fields[other].index).Name, l.typ.FieldByIndex(f.index).Name, f.name)
	}

	f.head = msgp.AppendString(nil, f.name)
	l.byName[f.name] = len(l.fields)
	l.fields = append(l.fields, f)
}

// inline adds the fields of an embedded struct. It adds nothing and returns false if the
// struct has a custom encoding, has no fields, or has a conflicting field name. The
// struct is then treated as a regular field.
func (l *layout) inline(f *reflect.StructField, declared map[string]bool, outer []reflect.Type) bool {
	t := f.Type
	isPointer := f.Type.Kind() == reflect.Pointer
	if isPointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || hasCustomEncoding(t) || slices.Contains(outer, t) || (isPointer && l.asArray) {
		return false
	}

	inner := newLayout(t, outer)
	conflicts := slices.ContainsFunc(inner.fields, func(f structField) bool {
		_, ok := l.byName[f.name]
		return ok || declared[f.name]
	})
	if conflicts || len(inner.fields) == 0 || inner.asArray || inner.nameConflict != "" {
		return false
	}

	for _, field := range inner.fields {
		field.index = append(slices.Clone(f.Index), field.index...)
		field.embedded = field.embedded || isPointer
		field.omitZero = field.omitZero && !isPointer
		l.addField(field)
	}

	return true
}

// value returns the field's value in strct, or false if the field is omitted.
func (f *structField) value(strct reflect.Value) (reflect.Value, bool) {
	if len(f.index) == 1 && !f.omitZero {
		return strct.Field(f.index[0]), true
	}
	if !f.embedded {
		v := strct.FieldByIndex(f.index)
		return v, !f.omitZero || !v.IsZero()
	}

	v, err := strct.FieldByIndexErr(f.index)
	return v, err == nil
}

func (l *layout) encode(e *encoder, v reflect.Value) error {
	if l.nameConflict != "" {
		return &LostDataError{Type: l.typ.String(), Why: l.nameConflict}
	}

	switch {
	case l.asArray:
		e.b = msgp.AppendArrayHeader(e.b, uint32(len(l.fields)))
	case l.simple:
		e.b = msgp.AppendMapHeader(e.b, uint32(len(l.fields)))
	default:
		n := uint32(0)
		for i := range l.fields {
			if _, ok := l.fields[i].value(v); ok {
				n++
			}
		}
		e.b = msgp.AppendMapHeader(e.b, n)
	}

	for i := range l.fields {
		f := &l.fields[i]
		field, ok := f.value(v)
		if !l.asArray {
			if !ok {
				continue
			}
			e.b = append(e.b, f.head...)
		}

		if err := f.codec.write(e, field); err != nil {
			return l.inField(f, err)
		}
	}

	return nil
}

func (l *layout) inField(f *structField, err error) error {
	return inPart(fmt.Sprintf("field %s of %s", l.typ.FieldByIndex(f.index).Name, l.typ), err)
}

func (l *layout) decode(d *decoder, v reflect.Value) error {
	if msgp.NextType(d.b) == msgp.ArrayType {
		return l.decodeArray(d, v)
	}

	n, err := d.length(msgp.ReadMapHeaderBytes, 2)
	if err != nil {
		return err
	}

	next := 0        // fields usually arrive in order
	var exact uint64 // bit set of the fields that arrived under their own name, which takes precedence
	for range n {
		name, err := d.content()
		if err != nil {
			return inPart("field name", err)
		}

		i := next
		ok := next < len(l.fields) && l.fields[next].name == string(name)
		if !ok {
			i, ok = l.byName[string(name)]
		}

		if ok {
			exact |= 1 << i
		} else {
			i = l.similar(string(name))
			ok = i >= 0 && exact&(1<<i) == 0
		}

		if !ok { // field from another version of the type
			if d.b, err = msgp.Skip(d.b); err != nil {
				return err
			}
			continue
		}

		next = i + 1
		if err := l.decodeField(d, i, v); err != nil {
			return err
		}
	}

	return nil
}

func (l *layout) decodeArray(d *decoder, v reflect.Value) error {
	n, err := d.length(msgp.ReadArrayHeaderBytes, 1)
	if err != nil || n == 0 {
		return err
	}
	if n != len(l.fields) {
		return fmt.Errorf("cannot decode %d elements into %s, which has %d fields", n, l.typ, len(l.fields))
	}

	for i := range n {
		if err := l.decodeField(d, i, v); err != nil {
			return err
		}
	}
	return nil
}

func (l *layout) decodeField(d *decoder, i int, v reflect.Value) error {
	f := &l.fields[i]
	last := len(f.index) - 1

	// Descend through the embedded structs, allocating those behind nil pointers.
	for _, index := range f.index[:last] {
		v = v.Field(index)
		if v.Kind() == reflect.Pointer {
			if v.IsNil() {
				v.Set(reflect.New(v.Type().Elem()))
			}
			v = v.Elem()
		}
	}

	if err := f.codec.read(d, v.Field(f.index[last])); err != nil {
		return l.inField(f, err)
	}
	return nil
}

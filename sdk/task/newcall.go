package task

import (
	"fmt"
	"reflect"
	"strings"
)

// NewCall returns a call to f with the given arguments. Each argument is either a value
// of the parameter's type or a Reference to a task with that result type. Any number that
// the parameter's type can represent exactly is accepted. An argument that would lose
// data when sent to another process is rejected with a [*LostDataError]; see
// [CheckValue].
func (f *Function) NewCall(args ...any) (*Call, error) {
	c, err := f.newCall(args)
	if err != nil {
		return nil, err
	}

	for i := range c.Args {
		p := f.param(i)
		if !p.mayLoseData {
			continue
		}
		if err := c.Args[i].checkLiterals(p.typ, !f.byName); err != nil {
			return nil, fmt.Errorf("task: argument %d of %q: %w", i+1, f.name, err)
		}
	}

	return c, nil
}

// checkLiterals applies [CheckValue] to the literals in an argument for a parameter of
// type t. If types is false, the function does not need Go type information.
func (a *Arg) checkLiterals(t reflect.Type, types bool) error {
	if a.Nest == nil {
		return checkValue(a.Value, t, types)
	}

	for i := range a.Nest.Items {
		if err := a.Nest.Items[i].checkLiterals(a.Nest.partType(t, i), types); err != nil {
			return err
		}
	}
	return checkValue(a.Nest.Base, nil, types)
}

// partType returns the type of item i in a container of type t, or nil if it is unknown.
func (n *Nest) partType(t reflect.Type, i int) reflect.Type {
	switch {
	case t == nil || t.Kind() == reflect.Interface:
		return t
	case n.Kind == NestStruct:
		field, _ := encodedField(t, n.Names[i])
		return field.Type
	case n.Kind == NestMap && i%2 == 0:
		return t.Key()
	}
	return t.Elem()
}

// newCall is like NewCall but does not check for lost data.
func (f *Function) newCall(args []any) (*Call, error) {
	if err := f.checkCount(len(args)); err != nil {
		return nil, err
	}

	c := &Call{Name: f.name, Sig: f.sig, fn: f}
	if len(args) == 0 {
		return c, nil
	}

	c.Args = make([]Arg, len(args))
	for i, v := range args {
		p := f.param(i)
		if reflect.TypeOf(v) == p.typ && !p.mayContainReference {
			c.Args[i].Value = v
			continue
		}

		_, isReference := v.(Reference)
		if f.byName && v != nil && !isReference {
			p.typ = likelyParameter(reflect.TypeOf(v))
		}

		a, err := buildArg(v, p.typ)
		if err != nil {
			return nil, fmt.Errorf("task: argument %d of %q, %s: %w", i+1, f.name, f.Signature(), withSubject(err))
		}
		c.Args[i] = a
	}

	return c, nil
}

// param returns the parameter for argument i. Variadic arguments are counted individually.
func (f *Function) param(i int) param {
	if last := len(f.params) - 1; f.variadic && i >= last {
		p := f.params[last]
		p.typ = p.typ.Elem()
		return p
	}
	return f.params[i]
}

// buildArg converts a value that may contain references to an argument of type t.
func buildArg(v any, t reflect.Type) (Arg, error) {
	if r, ok := v.(Reference); ok && r != nil {
		return buildKey(r, t)
	}
	if v == nil {
		return buildNil(t)
	}
	if fields, ok := v.(Fields); ok {
		return fields.build(t)
	}

	rv := reflect.ValueOf(v)
	if !containsReference(rv) && !containsFutures(rv.Type()) {
		lit, err := convert(rv, t)
		return Arg{Value: lit}, err
	}

	switch rv.Kind() {
	case reflect.Slice, reflect.Array:
		return buildList(rv, t)
	case reflect.Map:
		return buildMap(rv, t)
	case reflect.Struct:
		return buildStruct(rv, t)
	}

	return Arg{}, fmt.Errorf("%s has futures behind a pointer; pass the value itself", rv.Type())
}

func buildKey(r Reference, t reflect.Type) (Arg, error) {
	if err := checkFuture(r, t); err != nil {
		return Arg{}, err
	}
	return Arg{Key: r.TaskKey()}, nil
}

func buildNil(t reflect.Type) (Arg, error) {
	switch t.Kind() {
	case reflect.Interface, reflect.Pointer, reflect.Slice, reflect.Map:
		return Arg{}, nil
	}
	return Arg{}, valueErrorf("is nil, expected %s", t)
}

func buildList(rv reflect.Value, t reflect.Type) (Arg, error) {
	elem := anyType
	switch t.Kind() {
	case reflect.Slice:
		elem = t.Elem()
	case reflect.Array:
		elem = t.Elem()
		if t.Len() != rv.Len() {
			return Arg{}, valueErrorf("has %d elements, expected %s", rv.Len(), t)
		}
	case reflect.Interface:
	default:
		return Arg{}, valueErrorf("has type %s, expected %s", rv.Type(), t)
	}

	if err := checkIfEmpty(rv, elem); err != nil {
		return Arg{}, err
	}

	n := &Nest{Kind: NestList, Items: make([]Arg, rv.Len())}
	for i := range n.Items {
		a, err := buildArg(rv.Index(i).Interface(), elem)
		if err != nil {
			return Arg{}, fmt.Errorf("element %d %w", i, err)
		}
		n.Items[i] = a
	}
	return Arg{Nest: n}, nil
}

func buildMap(rv reflect.Value, t reflect.Type) (Arg, error) {
	key := rv.Type().Key()
	elem := anyType
	switch t.Kind() {
	case reflect.Map:
		key = t.Key()
		elem = t.Elem()
	case reflect.Interface:
	default:
		return Arg{}, valueErrorf("has type %s, expected %s", rv.Type(), t)
	}

	if err := checkIfEmpty(rv, elem); err != nil {
		return Arg{}, err
	}

	n := &Nest{Kind: NestMap, Items: make([]Arg, 0, 2*rv.Len())}
	for it := rv.MapRange(); it.Next(); {
		k, err := convert(it.Key(), key)
		if err != nil {
			return Arg{}, fmt.Errorf("key %v %w", it.Key(), err)
		}

		a, err := buildArg(it.Value().Interface(), elem)
		if err != nil {
			return Arg{}, fmt.Errorf("value of key %v %w", it.Key(), err)
		}
		n.Items = append(n.Items, Arg{Value: k}, a)
	}

	return Arg{Nest: n}, nil
}

// buildStruct splits a struct into a base value, in which the fields that hold references
// are zeroed, and those fields by name.
func buildStruct(rv reflect.Value, t reflect.Type) (Arg, error) {
	if t.Kind() != reflect.Interface && rv.Type() != t {
		return Arg{}, valueErrorf("has type %s, expected %s", rv.Type(), t)
	}
	if t.Kind() == reflect.Interface {
		return Arg{}, valueErrorf("is a %s that contains futures; declare the parameter as %s instead of %s",
			rv.Type(), rv.Type(), t)
	}

	base := reflect.New(t).Elem()
	base.Set(rv)

	n := &Nest{Kind: NestStruct}
	for i := range t.NumField() {
		f := t.Field(i)
		if !containsReference(rv.Field(i)) {
			continue
		}
		if !f.IsExported() {
			return Arg{}, valueErrorf("has a future in unexported field %s", f.Name)
		}

		a, err := buildArg(rv.Field(i).Interface(), f.Type)
		if err != nil {
			return Arg{}, fmt.Errorf("field %s %w", f.Name, err)
		}

		base.Field(i).SetZero()
		n.Items = append(n.Items, a)
		n.Names = append(n.Names, encodedName(f))
	}

	n.Base = base.Interface()
	return Arg{Nest: n}, nil
}

// encodedName returns a field's key in the encoded struct.
func encodedName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("msgpack"), ",")
	if name == "" || name == "-" {
		return f.Name
	}
	return name
}

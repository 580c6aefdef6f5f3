package task

import (
	"fmt"
	"reflect"

	"github.com/gdask/gdask/sdk/wire"
)

// Fetch returns the result of a task as a value of type t.
type Fetch func(key wire.Key, t reflect.Type) (any, error)

// Bind prepares a call's arguments for [Function.Invoke] by decoding literals and
// fetching the results of dependencies. It returns nil if there are no arguments.
func (f *Function) Bind(c *Call, fetch Fetch) ([]any, error) {
	if err := f.checkCount(len(c.Args)); err != nil {
		return nil, err
	}
	if len(c.Args) == 0 {
		return nil, nil
	}

	args := make([]any, len(c.Args))
	for i := range c.Args {
		v, err := bindArg(&c.Args[i], f.Accepts(i), source{fetch: fetch})
		if err != nil {
			return nil, fmt.Errorf("task: argument %d of %q, %s: %w", i+1, f.name, f.Signature(), nestedError{err})
		}
		args[i] = v
	}
	return args, nil
}

// Values returns the arguments without reference to the parameter types, for code that
// does not have the function. Lists are returned as []any, and structs and string-keyed
// maps as map[string]any. The results of other tasks have whatever type fetch returns.
func (c *Call) Values(fetch Fetch) ([]any, error) {
	if len(c.Args) == 0 {
		return nil, nil
	}

	args := make([]any, len(c.Args))
	for i := range c.Args {
		v, err := bindArg(&c.Args[i], anyType, source{fetch: fetch, plain: true})
		if err != nil {
			return nil, fmt.Errorf("task: argument %d of %q: %w", i+1, c.Name, nestedError{err})
		}
		args[i] = v
	}
	return args, nil
}

// source supplies the values of arguments.
type source struct {
	fetch Fetch
	plain bool // ignore the recorded types of interface values
}

func bindArg(a *Arg, t reflect.Type, from source) (any, error) {
	switch {
	case a.Key != "":
		v, err := from.fetch(a.Key, t)
		if err != nil {
			return nil, err
		}
		return asType(v, t)
	case a.Nest != nil:
		return bindNest(a.Nest, t, from)
	}

	if lit, ok := a.Value.(literal); ok {
		return decodeValue(lit.o, t, from.plain)
	}
	return asType(a.Value, t)
}

func bindNest(n *Nest, t reflect.Type, from source) (any, error) {
	switch {
	case n.Kind == NestList && t.Kind() == reflect.Slice:
		s := reflect.MakeSlice(t, len(n.Items), len(n.Items))
		err := bindElems(n.Items, s, from)
		return s.Interface(), err
	case n.Kind == NestList && t.Kind() == reflect.Array && t.Len() == len(n.Items):
		s := reflect.New(t).Elem()
		err := bindElems(n.Items, s, from)
		return s.Interface(), err
	case n.Kind == NestList && t == anyType:
		return bindNest(n, reflect.TypeFor[[]any](), from)
	case n.Kind == NestMap && t.Kind() == reflect.Map:
		return bindMap(n, t, from)
	case n.Kind == NestMap && t == anyType:
		if v, err := bindNest(n, reflect.TypeFor[map[string]any](), from); err == nil {
			return v, nil
		}
		return bindNest(n, reflect.TypeFor[map[any]any](), from) // some keys are not strings
	case n.Kind == NestStruct && t.Kind() == reflect.Struct:
		return bindStruct(n, t, from)
	case n.Kind == NestStruct && t == anyType:
		return bindFields(n, from)
	}

	return nil, fmt.Errorf("value is a container of %d items, expected %s", len(n.Items), t)
}

func bindElems(items []Arg, into reflect.Value, from source) error {
	elem := into.Type().Elem()
	if ints, ok := reflect.TypeAssert[[]int](into); ok {
		return bindInts(items, ints, elem, from)
	}

	for i := range items {
		v, err := bindArg(&items[i], elem, from)
		if err != nil {
			return fmt.Errorf("element %d: %w", i, nestedError{err})
		}
		if v != nil {
			into.Index(i).Set(reflect.ValueOf(v))
		}
	}

	return nil
}

// bindInts is a fast path of bindElems for []int, the argument type of most reductions.
// It avoids reflection.
func bindInts(items []Arg, into []int, elem reflect.Type, from source) error {
	for i := range items {
		v, err := bindArg(&items[i], elem, from)
		if err != nil {
			return fmt.Errorf("element %d: %w", i, nestedError{err})
		}
		into[i], _ = v.(int)
	}
	return nil
}

func bindMap(n *Nest, t reflect.Type, from source) (any, error) {
	m := reflect.MakeMapWithSize(t, len(n.Items)/2)
	for i := 0; i+1 < len(n.Items); i += 2 {
		k, err := bindArg(&n.Items[i], t.Key(), from)
		if err != nil {
			return nil, fmt.Errorf("key: %w", err)
		}

		v, err := bindArg(&n.Items[i+1], t.Elem(), from)
		if err != nil {
			return nil, fmt.Errorf("value of %v: %w", k, nestedError{err})
		}

		key := reflect.ValueOf(k)
		if k == nil || !key.Comparable() {
			return nil, fmt.Errorf("%v of type %T is not a valid map key", k, k)
		}

		elem := reflect.Zero(t.Elem())
		if v != nil {
			elem = reflect.ValueOf(v)
		}
		if err := mappings.get(t, newMapping).add(m, key, elem); err != nil {
			return nil, err
		}
	}

	return m.Interface(), nil
}

func bindStruct(n *Nest, t reflect.Type, from source) (any, error) {
	base, err := bindArg(&Arg{Value: n.Base}, t, from)
	if err != nil {
		return nil, err
	}

	s := reflect.New(t).Elem()
	s.Set(reflect.ValueOf(base))

	for i := range n.Items {
		field, ok := encodedField(t, n.Names[i])
		if !ok {
			return nil, fmt.Errorf("%s has no field %s", t, n.Names[i])
		}

		v, err := bindArg(&n.Items[i], field.Type, from)
		if err != nil {
			return nil, fmt.Errorf("field %s: %w", n.Names[i], err)
		}
		if v != nil {
			s.FieldByIndex(field.Index).Set(reflect.ValueOf(v))
		}
	}

	return s.Interface(), nil
}

// encodedField returns the exported field with the given encoded name.
func encodedField(t reflect.Type, name string) (reflect.StructField, bool) {
	for f := range t.Fields() {
		if f.IsExported() && encodedName(f) == name {
			return f, true
		}
	}
	return reflect.StructField{}, false
}

// bindFields converts a struct of unknown type to a map.
func bindFields(n *Nest, from source) (any, error) {
	base, err := bindArg(&Arg{Value: n.Base}, anyType, from)
	if err != nil {
		return nil, err
	}

	fields, ok := base.(map[string]any)
	if !ok {
		return nil, fmt.Errorf("is a struct encoded as %T instead of a map of field names", base)
	}

	for i := range n.Items {
		if fields[n.Names[i]], err = bindArg(&n.Items[i], anyType, from); err != nil {
			return nil, fmt.Errorf("field %s: %w", n.Names[i], err)
		}
	}
	return fields, nil
}

package task

import (
	"fmt"
	"reflect"
)

// Fields is an argument for a struct parameter that lists the struct's fields in order.
// Unlike the struct itself, it can hold a [Reference] for a field of any type.
type Fields []any

func (fs Fields) build(t reflect.Type) (Arg, error) {
	if t.Kind() != reflect.Struct || t.NumField() != len(fs) {
		return Arg{}, valueErrorf("has %d fields, expected %s", len(fs), t)
	}

	n := &Nest{Kind: NestStruct, Base: zero(t)}
	for i, v := range fs {
		field := t.Field(i)
		a, err := buildArg(v, field.Type)
		if err != nil {
			return Arg{}, fmt.Errorf("field %s %w", field.Name, err)
		}

		n.Items = append(n.Items, a)
		n.Names = append(n.Names, encodedName(field))
	}
	return Arg{Nest: n}, nil
}

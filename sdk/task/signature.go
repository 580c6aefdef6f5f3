package task

import (
	"fmt"
	"hash/fnv"
	"reflect"
	"strings"
)

// signature returns a 64-bit hash of a function's parameter and result types. It depends
// only on type names and package paths, so it is stable across processes and builds.
func signature(t reflect.Type) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(funcText(t, typeText)))
	return h.Sum64()
}

// signatureText returns the signature with package names instead of paths.
func signatureText(t reflect.Type) string {
	return funcText(t, func(t reflect.Type) string { return t.String() })
}

func funcText(t reflect.Type, name func(reflect.Type) string) string {
	var b strings.Builder
	b.WriteString("func(")

	for i := range t.NumIn() {
		if i > 0 {
			b.WriteString(", ")
		}

		if t.IsVariadic() && i == t.NumIn()-1 {
			b.WriteString("..." + name(t.In(i).Elem()))
			continue
		}
		b.WriteString(name(t.In(i)))
	}
	b.WriteString(")")

	for i := range t.NumOut() {
		if i > 0 {
			b.WriteString(",")
		}
		b.WriteString(" " + name(t.Out(i)))
	}
	return b.String()
}

// typeText formats a type with full package paths. The fields of named types are omitted,
// so that a type can gain fields without all workers being upgraded together.
func typeText(t reflect.Type) string {
	if t.Name() != "" {
		if t.PkgPath() == "" {
			return t.Name()
		}
		return t.PkgPath() + "." + t.Name()
	}

	switch t.Kind() {
	case reflect.Pointer:
		return "*" + typeText(t.Elem())
	case reflect.Slice:
		return "[]" + typeText(t.Elem())
	case reflect.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), typeText(t.Elem()))
	case reflect.Map:
		return "map[" + typeText(t.Key()) + "]" + typeText(t.Elem())
	case reflect.Struct:
		return structText(t)
	case reflect.Func:
		return funcText(t, typeText)
	}

	return t.String()
}

func structText(t reflect.Type) string {
	var b strings.Builder
	b.WriteString("struct{")
	for f := range t.Fields() {
		b.WriteString(f.Name + " " + typeText(f.Type) + ";")
	}
	b.WriteString("}")
	return b.String()
}

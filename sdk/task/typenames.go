package task

import (
	"reflect"
	"sort"
	"strconv"
	"strings"
	"sync"
	"unsafe"
)

// Messages identify types by name. The receiver looks each name up in its own executable,
// which is usually the same as the sender's. A name ends with the package path, as in
// []main.Order@main.

// typeNames caches the results of nameForReceiver.
var typeNames sync.Map // map[reflect.Type]string

// nameForReceiver returns the name by which the receiver can look up t, or false if the
// lookup would fail.
func nameForReceiver(t reflect.Type) (string, bool) {
	if name, ok := typeNames.Load(t); ok {
		return name.(string), name != ""
	}

	name := nameOf(t)
	if found, ok := typeByName(name); !ok || found != t {
		name = ""
	}

	typeNames.Store(t, name)
	return name, name != ""
}

func nameOf(t reflect.Type) string {
	switch {
	case t.PkgPath() != "":
		return t.String() + "@" + t.PkgPath()
	case t.Name() != "":
		return t.Name()
	}

	switch t.Kind() {
	case reflect.Pointer:
		return "*" + nameOf(t.Elem())
	case reflect.Slice:
		return "[]" + nameOf(t.Elem())
	case reflect.Array:
		return "[" + strconv.Itoa(t.Len()) + "]" + nameOf(t.Elem())
	case reflect.Map:
		return "map[" + nameOf(t.Key()) + "]" + nameOf(t.Elem())
	}

	return t.String()
}

// maxArraySize limits the size of array types named in messages, since a short name can
// describe a huge array.
const maxArraySize = 1 << 20

// typeByName is the inverse of nameOf.
func typeByName(name string) (reflect.Type, bool) {
	if t, ok := predeclared[name]; ok {
		return t, true
	}

	if inner, ok := strings.CutPrefix(name, "*"); ok {
		t, ok := typeByName(inner)
		if !ok {
			return nil, false
		}
		return reflect.PointerTo(t), true
	}

	if inner, ok := strings.CutPrefix(name, "map["); ok {
		return mapTypeByName(inner)
	}
	if !strings.HasPrefix(name, "[") {
		return declaredType(name)
	}

	length, inner, _ := strings.Cut(name[1:], "]")
	t, ok := typeByName(inner)
	n, err := strconv.Atoi(length)
	switch {
	case !ok:
		return nil, false
	case length == "":
		return reflect.SliceOf(t), true
	case err == nil && n >= 0 && n <= maxArraySize && t.Size()*uintptr(n) <= maxArraySize:
		return reflect.ArrayOf(n, t), true
	}

	return nil, false
}

// mapTypeByName returns the map type whose name is "map[" followed by text.
func mapTypeByName(text string) (reflect.Type, bool) {
	depth := 1
	for i, c := range text {
		switch c {
		case '[':
			depth++
		case ']':
			depth--
		}

		if depth > 0 {
			continue
		}

		key, keyFound := typeByName(text[:i])
		elem, elemFound := typeByName(text[i+1:])
		if !keyFound || !elemFound || !key.Comparable() {
			return nil, false
		}
		return reflect.MapOf(key, elem), true
	}

	return nil, false
}

var predeclared = func() map[string]reflect.Type {
	types := map[string]reflect.Type{}
	for _, t := range []reflect.Type{
		anyType, errType, reflect.TypeFor[bool](), reflect.TypeFor[string](),
		reflect.TypeFor[float32](), reflect.TypeFor[float64](),
		reflect.TypeFor[int](), reflect.TypeFor[uint](),
		reflect.TypeFor[int8](), reflect.TypeFor[uint8](),
		reflect.TypeFor[int16](), reflect.TypeFor[uint16](),
		reflect.TypeFor[int32](), reflect.TypeFor[uint32](),
		reflect.TypeFor[int64](), reflect.TypeFor[uint64](),
	} {
		types[nameOf(t)] = t
	}
	return types
}()

// typelinks returns the locations of this program's type descriptors, sorted by type
// string. Package reflect uses it for the same purpose, and Go keeps it available to
// programs that look up types by name; see go.dev/issue/67401.
//
//go:linkname typelinks reflect.typelinks
func typelinks() (sections []unsafe.Pointer, offsets [][]int32)

// declaredTypes caches the results of declaredType.
var declaredTypes sync.Map // map[string]reflect.Type

// declaredType looks up a type in this program by name and package. It returns false if
// there is no match, or more than one, which can happen with types declared inside
// functions.
func declaredType(name string) (reflect.Type, bool) {
	if t, ok := declaredTypes.Load(name); ok {
		return t.(reflect.Type), true
	}

	text, path, _ := strings.Cut(name, "@")
	var found []reflect.Type
	sections, offsets := typelinks()
	for i, section := range sections {
		at := func(n int) reflect.Type { return typeAt(unsafe.Add(section, offsets[i][n])) }

		// Named types are listed through their pointer types.
		first := sort.Search(len(offsets[i]), func(n int) bool { return at(n).String() >= "*"+text })
		for n := first; n < len(offsets[i]) && at(n).String() == "*"+text; n++ {
			if t := at(n); t.Kind() == reflect.Pointer && t.Elem().PkgPath() == path {
				found = append(found, t.Elem())
			}
		}
	}

	if len(found) != 1 {
		return nil, false
	}

	declaredTypes.Store(name, found[0])
	return found[0], true
}

// typeAt returns the type for a runtime type descriptor.
func typeAt(descriptor unsafe.Pointer) reflect.Type {
	var v any
	*(*unsafe.Pointer)(unsafe.Pointer(&v)) = descriptor // the first word of an any is its type
	return reflect.TypeOf(v)
}

// withArticle returns a type's name with its indefinite article, such as "an int".
func withArticle(t reflect.Type) string {
	if t == nil {
		return "nil"
	}
	return articleFor(t.String()) + t.String()
}

// articleFor returns "an " for names that start with a vowel sound, and "a " otherwise.
func articleFor(name string) string {
	for _, start := range []string{"a", "e", "i", "o"} {
		if strings.HasPrefix(strings.ToLower(name), start) {
			return "an "
		}
	}
	return "a "
}

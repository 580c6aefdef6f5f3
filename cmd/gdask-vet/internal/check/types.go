package check

import (
	"fmt"
	"go/types"
	"reflect"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/task/conversion"
)

// typeInfo describes a type for package conversion. Unlike types.Type, it can be exported
// as a fact to other packages. The zero value represents a type that is unknown until run
// time and converts to any other.
type typeInfo struct {
	Text     string // equal for identical types
	Short    string // for diagnostics
	Under    string // Text of the underlying type
	HasName  bool
	TypeKind reflect.Kind
	Element  *typeInfo // for slices, arrays and maps
	Methods  []string  // names and types, sorted
}

var _ conversion.Type[*typeInfo] = (*typeInfo)(nil)

// maxElements limits the nesting depth of element types, since a type can be recursive.
const maxElements = 8

func infoOf(t types.Type) *typeInfo { return describe(t, maxElements) }

func describe(t types.Type, levels int) *typeInfo {
	if levels == 0 || t == nil || hasTypeParameter(t) {
		return new(typeInfo)
	}

	t = types.Unalias(t)
	under := t.Underlying()
	info := &typeInfo{
		Text:     text(t),
		Short:    shortText(t),
		Under:    text(under),
		TypeKind: kindOf(under),
		Methods:  methodsOf(t),
	}
	switch t.(type) {
	case *types.Named, *types.Basic:
		info.HasName = true
	}

	switch u := under.(type) {
	case *types.Slice:
		info.Element = describe(u.Elem(), levels-1)
	case *types.Array:
		info.Element = describe(u.Elem(), levels-1)
	case *types.Map:
		info.Element = describe(u.Elem(), levels-1)
	}

	return info
}

// shortText formats a type as it appears in source code.
func shortText(t types.Type) string { return types.TypeString(t, (*types.Package).Name) }

// text returns a canonical string for t. Identical types have the same string regardless
// of aliases.
func text(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // uint8 for byte
	case *types.Named:
		return nameText(t)
	case *types.Pointer:
		return "*" + text(t.Elem())
	case *types.Slice:
		return "[]" + text(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), text(t.Elem()))
	case *types.Map:
		return "map[" + text(t.Key()) + "]" + text(t.Elem())
	case *types.Chan:
		return fmt.Sprintf("chan %d %s", t.Dir(), text(t.Elem()))
	case *types.Signature:
		return fmt.Sprint("func(", tupleText(t.Params()), ")(", tupleText(t.Results()), ")", t.Variadic())
	case *types.Struct:
		var b strings.Builder
		for i := range t.NumFields() {
			fmt.Fprintf(&b, "%s %v %s %q;", t.Field(i).Id(), t.Field(i).Embedded(), text(t.Field(i).Type()), t.Tag(i))
		}
		return "struct{" + b.String() + "}"
	case *types.Interface:
		return "interface{" + strings.Join(methodsOf(t), ";") + "}"
	}

	return t.String()
}

func nameText(t *types.Named) string {
	name := t.Obj().Name()
	if p := t.Obj().Pkg(); p != nil {
		name = packagePath(p) + "." + name
	}

	for a := range t.TypeArgs().Types() {
		name += "[" + text(a) + "]"
	}
	return name
}

func tupleText(t *types.Tuple) string {
	texts := make([]string, t.Len())
	for i := range texts {
		texts[i] = text(t.At(i).Type())
	}
	return strings.Join(texts, ",")
}

// packagePath returns p's import path without the test variant suffix.
func packagePath(p *types.Package) string {
	path, _, _ := strings.Cut(p.Path(), " ")
	return path
}

func hasTypeParameter(t types.Type) bool {
	switch t := types.Unalias(t).(type) {
	case *types.TypeParam:
		return true
	case *types.Named:
		for a := range t.TypeArgs().Types() {
			if hasTypeParameter(a) {
				return true
			}
		}
	case *types.Map:
		return hasTypeParameter(t.Key()) || hasTypeParameter(t.Elem())
	case interface{ Elem() types.Type }:
		return hasTypeParameter(t.Elem())
	}

	return false
}

func methodsOf(t types.Type) []string {
	set := types.NewMethodSet(t)
	methods := make([]string, 0, set.Len())
	for m := range set.Methods() {
		methods = append(methods, m.Obj().Id()+text(m.Type()))
	}
	slices.Sort(methods)
	return methods
}

var basicKinds = map[types.BasicKind]reflect.Kind{
	types.Bool:           reflect.Bool,
	types.String:         reflect.String,
	types.UnsafePointer:  reflect.UnsafePointer,
	types.Uintptr:        reflect.Uintptr,
	types.Int:            reflect.Int,
	types.Int8:           reflect.Int8,
	types.Int16:          reflect.Int16,
	types.Int32:          reflect.Int32,
	types.Int64:          reflect.Int64,
	types.Uint:           reflect.Uint,
	types.Uint8:          reflect.Uint8,
	types.Uint16:         reflect.Uint16,
	types.Uint32:         reflect.Uint32,
	types.Uint64:         reflect.Uint64,
	types.Float32:        reflect.Float32,
	types.Float64:        reflect.Float64,
	types.Complex64:      reflect.Complex64,
	types.Complex128:     reflect.Complex128,
	types.UntypedBool:    reflect.Bool,
	types.UntypedString:  reflect.String,
	types.UntypedInt:     reflect.Int,
	types.UntypedRune:    reflect.Int32,
	types.UntypedFloat:   reflect.Float64,
	types.UntypedComplex: reflect.Complex128,
}

func kindOf(under types.Type) reflect.Kind {
	switch t := under.(type) {
	case *types.Basic:
		return basicKinds[t.Kind()]
	case *types.Pointer:
		return reflect.Pointer
	case *types.Slice:
		return reflect.Slice
	case *types.Array:
		return reflect.Array
	case *types.Map:
		return reflect.Map
	case *types.Struct:
		return reflect.Struct
	case *types.Interface:
		return reflect.Interface
	case *types.Signature:
		return reflect.Func
	case *types.Chan:
		return reflect.Chan
	}

	return reflect.Invalid
}

// Kind implements conversion.Type.
func (t *typeInfo) Kind() reflect.Kind { return t.TypeKind }

// Name implements conversion.Type.
func (t *typeInfo) Name() string {
	if t.HasName {
		return t.Short
	}
	return ""
}

// Elem implements conversion.Type.
func (t *typeInfo) Elem() *typeInfo {
	if t.Element == nil {
		return new(typeInfo)
	}
	return t.Element
}

func (t *typeInfo) unknown() bool { return t.TypeKind == reflect.Invalid }

// AssignableTo implements conversion.Type using Go's assignability rules.
func (t *typeInfo) AssignableTo(to *typeInfo) bool {
	switch {
	case t.unknown() || to.unknown(), t.Text == to.Text:
		return true
	case to.TypeKind == reflect.Interface:
		return t.Implements(to)
	}
	return t.Under == to.Under && !(t.HasName && to.HasName)
}

// Implements implements conversion.Type.
func (t *typeInfo) Implements(i *typeInfo) bool {
	for _, m := range i.Methods {
		if _, has := slices.BinarySearch(t.Methods, m); !has {
			return false
		}
	}
	return true
}

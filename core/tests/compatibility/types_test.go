package compatibility_test

import (
	"cmp"
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// typ formats a type without the names of aliases, parameters and type parameters, which
// callers do not depend on.
func (a *goAPI) typ(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name()
	case *types.Pointer:
		return "*" + a.typ(t.Elem())
	case *types.Slice:
		return "[]" + a.typ(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), a.typ(t.Elem()))
	case *types.Map:
		return "map[" + a.typ(t.Key()) + "]" + a.typ(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + a.typ(t.Elem())
	case *types.Signature:
		return "func" + a.typeParams(t.TypeParams()) + a.signature(t)
	case *types.Struct:
		var fields []string
		for i := range t.NumFields() {
			fields = append(fields, t.Field(i).Name()+" "+a.field(t, i))
		}
		return "struct{" + strings.Join(fields, "; ") + "}"
	case *types.Interface:
		return a.constraint(t)
	case *types.Union:
		var terms []string
		for term := range t.Terms() {
			terms = append(terms, map[bool]string{true: "~"}[term.Tilde()]+a.typ(term.Type()))
		}
		return strings.Join(terms, " | ")
	case *types.TypeParam:
		return fmt.Sprintf("T%d", t.Index()+1)
	case *types.Named:
		return a.named(t)
	default:
		return t.String()
	}
}

// field includes the tag, which names the field in JSON and in configuration files.
func (a *goAPI) field(s *types.Struct, i int) string {
	return strings.TrimSpace(a.typ(s.Field(i).Type()) + " " + s.Tag(i))
}

// typeName returns the same name for all internal types, since they can be renamed and moved freely.
func (a *goAPI) typeName(object *types.TypeName) string {
	if object.Pkg() == nil {
		return object.Name()
	}
	if !isOurs(object.Pkg()) {
		return object.Pkg().Path() + "." + object.Name()
	}

	if !a.importable[object] {
		a.internalUses[a.current] = append(a.internalUses[a.current], object.Pkg().Name()+"."+object.Name())
	}
	return cmp.Or(a.typeNames[object], "INTERNAL")
}

func (a *goAPI) named(t *types.Named) string {
	text := a.typeName(t.Origin().Obj())
	if t.TypeArgs().Len() == 0 {
		return text
	}

	var args []string
	for arg := range t.TypeArgs().Types() {
		args = append(args, a.typ(arg))
	}
	return text + "[" + strings.Join(args, ", ") + "]"
}

func (a *goAPI) constraint(t *types.Interface) string {
	if t.Empty() {
		return "any"
	}

	var parts []string
	for m := range t.Methods() {
		parts = append(parts, m.Name()+a.signature(m.Signature()))
	}
	slices.Sort(parts)

	if !t.IsMethodSet() {
		for e := range t.EmbeddedTypes() {
			parts = append(parts, a.typ(e))
		}
	}
	return "interface{" + strings.Join(parts, "; ") + "}"
}

func (a *goAPI) typeParams(params *types.TypeParamList) string {
	if params.Len() == 0 {
		return ""
	}

	var constraints []string
	for p := range params.TypeParams() {
		constraints = append(constraints, a.typ(p.Constraint()))
	}
	return "[" + strings.Join(constraints, ", ") + "]"
}

func (a *goAPI) signature(s *types.Signature) string {
	var params []string
	for p := range s.Params().Variables() {
		params = append(params, a.typ(p.Type()))
	}

	if s.Variadic() {
		last := len(params) - 1
		params[last] = "..." + strings.TrimPrefix(params[last], "[]")
	}

	var results []string
	for r := range s.Results().Variables() {
		results = append(results, a.typ(r.Type()))
	}

	text := "(" + strings.Join(params, ", ") + ")"
	switch len(results) {
	case 0:
		return text
	case 1:
		return text + " " + results[0]
	default:
		return text + " (" + strings.Join(results, ", ") + ")"
	}
}

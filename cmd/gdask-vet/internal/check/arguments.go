package check

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"math"
	"reflect"

	"github.com/gdask/gdask/sdk/task/conversion"
)

// problem returns the reason why e would be rejected for a parameter of type want, or ""
// if it is accepted.
func (a arguments) problem(e ast.Expr, want *typeInfo) string {
	value := a.c.Info.Types[e]
	switch {
	case want.unknown() || value.Type == nil:
		return ""
	case value.IsNil():
		switch want.Kind() {
		case reflect.Interface, reflect.Pointer, reflect.Slice, reflect.Map:
			return ""
		}
		return "is nil, want " + want.Short
	case value.Value != nil && conversion.IsNumber(want.Kind()) && isNumeric(value.Value):
		if !holds(want.Kind(), value.Value) {
			return fmt.Sprintf("is %s, which %s cannot represent", value.Value, want.Short)
		}
		return ""
	}

	element := elementType(value.Type)
	wantsList := want.Kind() == reflect.Slice || want.Kind() == reflect.Array
	if element != nil && types.IsInterface(element) && wantsList {
		if problem := a.elementProblem(e, want.Elem()); problem != "" {
			return "has an element that " + problem
		}
	}

	return a.typeProblem(value.Type, want)
}

// elementProblem is like problem for the elements of a slice literal such as []any{...}.
func (a arguments) elementProblem(e ast.Expr, want *typeInfo) string {
	list, ok := ast.Unparen(e).(*ast.CompositeLit)
	if !ok {
		return ""
	}
	if _, isSlice := a.c.Info.TypeOf(list).Underlying().(*types.Slice); !isSlice {
		return ""
	}

	for _, element := range list.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			element = pair.Value
		}

		if a.c.Info.Types[element].IsNil() {
			continue
		}
		if problem := a.problem(element, want); problem != "" {
			return problem
		}
	}

	return ""
}

// typeProblem is like problem for non-constant values.
func (a arguments) typeProblem(t types.Type, want *typeInfo) string {
	if want.unknown() || types.IsInterface(t) || hasTypeParameter(t) {
		return "" // an interface may hold a future
	}

	if result, ok := futureResultType(t); ok {
		switch {
		case !a.futures && !isActor(t):
			return "is a future; pass its result"
		case result != nil && conversion.Between(infoOf(result), want) == conversion.None:
			return fmt.Sprintf("is a future of %s, want %s", shortText(result), want.Short)
		}
		return ""
	}

	have := infoOf(t)
	element := elementType(t)
	wantsContainer := want.Kind() != reflect.Interface && want.Element != nil
	sameShape := (have.Kind() == reflect.Map) == (want.Kind() == reflect.Map)
	if element != nil && wantsContainer && sameShape && mayBeFuture(element) {
		if problem := a.typeProblem(element, want.Elem()); problem != "" {
			return "has an element that " + problem
		}
		return ""
	}

	if conversion.Between(have, want) == conversion.None {
		return fmt.Sprintf("has type %s, want %s", have.Short, want.Short)
	}

	return ""
}

// futureResultType returns the result type of a future. The result is nil for future types
// defined outside package gdask.
func futureResultType(t types.Type) (result types.Type, isFuture bool) {
	if types.NewMethodSet(t).Lookup(nil, "TaskKey") == nil {
		return nil, false
	}
	if isActor(t) {
		return t, true
	}

	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		t = p.Elem()
	}

	if name, ok := types.Unalias(t).(*types.Named); ok && isOf(name.Obj(), GdaskPath) && name.TypeArgs().Len() == 1 {
		return name.TypeArgs().At(0), true
	}
	return nil, true
}

// isActor reports whether t is a gdask.Actor, which can be passed directly or as the
// result of its task.
func isActor(t types.Type) bool {
	name, ok := types.Unalias(t).(*types.Named)
	return ok && name.Obj().Name() == "Actor" && isOf(name.Obj(), GdaskPath)
}

func elementType(t types.Type) types.Type {
	switch t := t.Underlying().(type) {
	case *types.Slice:
		return t.Elem()
	case *types.Array:
		return t.Elem()
	case *types.Map:
		return t.Elem()
	}
	return nil
}

// mayBeFuture reports whether t is a future, a container of futures, or an interface that
// may hold one.
func mayBeFuture(t types.Type) bool {
	for range maxElements {
		if _, ok := futureResultType(t); ok || types.IsInterface(t) {
			return true
		}
		t = elementType(t)
		if t == nil {
			return false
		}
	}
	return false
}

func isNumeric(v constant.Value) bool { return v.Kind() == constant.Int || v.Kind() == constant.Float }

// holds reports whether numeric kind k can represent v exactly.
func holds(k reflect.Kind, v constant.Value) bool {
	switch k {
	case reflect.Float64:
		return true // constants are rounded on conversion to float64
	case reflect.Float32:
		f, _ := constant.Float64Val(v)
		return float64(float32(f)) == f
	}

	n := constant.ToInt(v)
	if n.Kind() != constant.Int {
		return false
	}

	low, high := limits(k)
	return constant.Compare(n, token.GEQ, low) && constant.Compare(n, token.LEQ, high)
}

// limits returns the minimum and maximum values of an integer kind.
func limits(k reflect.Kind) (low, high constant.Value) {
	switch k {
	case reflect.Int8:
		return constant.MakeInt64(math.MinInt8), constant.MakeInt64(math.MaxInt8)
	case reflect.Int16:
		return constant.MakeInt64(math.MinInt16), constant.MakeInt64(math.MaxInt16)
	case reflect.Int32:
		return constant.MakeInt64(math.MinInt32), constant.MakeInt64(math.MaxInt32)
	case reflect.Uint8:
		return constant.MakeInt64(0), constant.MakeInt64(math.MaxUint8)
	case reflect.Uint16:
		return constant.MakeInt64(0), constant.MakeInt64(math.MaxUint16)
	case reflect.Uint32:
		return constant.MakeInt64(0), constant.MakeInt64(math.MaxUint32)
	case reflect.Uint, reflect.Uint64:
		return constant.MakeInt64(0), constant.MakeUint64(math.MaxUint64)
	}

	return constant.MakeInt64(math.MinInt64), constant.MakeInt64(math.MaxInt64)
}

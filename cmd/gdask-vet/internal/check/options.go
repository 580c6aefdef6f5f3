package check

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"strings"
)

// unknownOptions stands for the fields of an Options value that is not a keyed literal.
const unknownOptions = "the options"

// checkWith reports a call to With that drops options of an earlier one.
func (c *checker) checkWith(call *ast.CallExpr) {
	method := c.functions.calledMethod(call)
	if method == nil {
		return
	}

	kept := fieldsOf(call.Args[0])
	var dropped []string
	for _, name := range c.functions.optionsOf(method.X) {
		if name == unknownOptions || !slices.Contains(kept, name) {
			dropped = append(dropped, name)
		}
	}

	if len(dropped) > 0 {
		c.reportf(method.Sel.Pos(), "With drops %s of an earlier With; put all options in one With, "+
			"use Client.Annotate, or use gdask.Define, whose options add up", strings.Join(dropped, ", "))
	}
}

// fieldsOf returns the names of the fields that an Options expression sets.
func fieldsOf(options ast.Expr) (names []string) {
	literal, ok := ast.Unparen(options).(*ast.CompositeLit)
	if !ok {
		return []string{unknownOptions}
	}

	for _, element := range literal.Elts {
		field, ok := element.(*ast.KeyValueExpr)
		if !ok {
			return []string{unknownOptions}
		}
		names = append(names, types.ExprString(field.Key))
	}
	return names
}

// calledMethod returns the callee if it is a method of a value whose With replaces options.
func (f *functions) calledMethod(call *ast.CallExpr) *ast.SelectorExpr {
	method, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
	if !ok || f.from.Info.Types[method.X].IsType() || !replacesOptions(f.from.Info.TypeOf(method.X)) {
		return nil
	}
	return method
}

// optionsOf returns the options that With is known to have set on e.
func (f *functions) optionsOf(e ast.Expr) []string {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return f.optionsOfVariable(f.from.Info.Uses[e], e.Pos())
	case *ast.SelectorExpr:
		return f.optionsOf(e.Sel)
	case *ast.CallExpr:
		switch method := f.calledMethod(e); {
		case method == nil:
		case method.Sel.Name == "With":
			return fieldsOf(e.Args[0])
		case method.Sel.Name == "Pure":
			return f.optionsOf(method.X)
		}
	}
	return nil
}

// optionsOfVariable is like optionsOf, for a variable that is read at the given position.
func (f *functions) optionsOfVariable(o types.Object, at token.Pos) []string {
	if !isFunction(o) || f.open[o] {
		return nil
	}
	if o.Pkg() != f.from.Types {
		return f.from.Imported[packagePath(o.Pkg())][o.Name()].Options
	}

	f.open[o] = true
	defer delete(f.open, o)
	return f.optionsOf(f.valueAt(o, at))
}

// valueAt returns the value that a variable has at a position, or nil if that depends on a branch.
func (f *functions) valueAt(o types.Object, at token.Pos) ast.Expr {
	global := f.from.Types.Scope()
	for i, value := range slices.Backward(f.assigned[o]) {
		switch {
		case value == nil:
			return nil
		case value.Pos() <= at && at < value.End():
			// The variable is read before this assignment, as in f = f.With(o).
		case i == 0 && o.Parent() == global:
			return value
		case value.End() <= at && global.Innermost(value.Pos()).Contains(at):
			return value
		case value.End() <= at || o.Parent() == global:
			return nil
		}
	}
	return nil
}

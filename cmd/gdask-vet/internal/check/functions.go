package check

import (
	"go/ast"
	"go/token"
	"go/types"
)

// Signature describes a function registered with gdask.Func.
type Signature struct {
	Type     string // for diagnostics
	Params   []*typeInfo
	Variadic bool
}

// signatureOf returns the signature of a Go function, omitting its context parameter.
func signatureOf(t *types.Signature) *Signature {
	s := &Signature{Type: shortText(t), Variadic: t.Variadic()}
	for i := range t.Params().Len() {
		p := t.Params().At(i).Type()
		if i == 0 && text(p) == "context.Context" {
			continue
		}
		s.Params = append(s.Params, infoOf(p))
	}
	return s
}

// accepts returns the type of argument i.
func (s *Signature) accepts(i int) *typeInfo {
	if last := len(s.Params) - 1; s.Variadic && i >= last {
		return s.Params[last].Elem()
	}
	return s.Params[i]
}

// functions resolves expressions to registered functions.
type functions struct {
	from     *Package
	assigned map[types.Object][]ast.Expr // values assigned to non-parameter variables
	open     map[types.Object]bool       // variables currently being resolved
}

// findFunctions collects the assignments to variables of type *gdask.Function.
func findFunctions(p *Package) *functions {
	f := &functions{from: p, assigned: map[types.Object][]ast.Expr{}, open: map[types.Object]bool{}}
	reassigned := map[types.Object][]ast.Expr{}
	for _, file := range p.Files {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.ValueSpec:
				for i, name := range n.Names {
					if o := p.Info.Defs[name]; isFunction(o) {
						f.assigned[o] = append(f.assigned[o], valueFor(i, len(n.Names), n.Values)...)
					}
				}

			case *ast.AssignStmt:
				for i, left := range n.Lhs {
					name, ok := ast.Unparen(left).(*ast.Ident)
					if !ok {
						continue
					}

					if o := p.Info.Defs[name]; n.Tok == token.DEFINE && isFunction(o) {
						f.assigned[o] = append(f.assigned[o], valueFor(i, len(n.Lhs), n.Rhs)...)
					} else if o := p.Info.Uses[name]; isFunction(o) {
						reassigned[o] = append(reassigned[o], valueFor(i, len(n.Lhs), n.Rhs)...)
					}
				}
			}
		}
	}

	for o, values := range reassigned {
		if _, declared := f.assigned[o]; declared {
			f.assigned[o] = append(f.assigned[o], values...)
		}
	}

	return f
}

// valueFor returns the value assigned to variable i: no element if there is no
// initializer, the expression, or a nil element if it comes from a multi-value call.
func valueFor(i, variables int, values []ast.Expr) []ast.Expr {
	switch len(values) {
	case 0:
		return []ast.Expr{}
	case variables:
		return values[i : i+1]
	}
	return []ast.Expr{nil}
}

// isFunction reports whether o is a variable of type *gdask.Function or *gdask.TaskRuntime.
// Struct fields are excluded because each instance may hold a different function.
func isFunction(o types.Object) bool {
	v, ok := o.(*types.Var)
	return ok && !v.IsField() && replacesOptions(v.Type())
}

// replacesOptions reports whether t has a With method that replaces earlier options.
func replacesOptions(t types.Type) bool { return isFunctionType(t) || pointsTo(t, "TaskRuntime") }

func isFunctionType(t types.Type) bool { return pointsTo(t, "Function") }

// pointsTo reports whether t is a pointer to the named type of package gdask.
func pointsTo(t types.Type, typeName string) bool {
	p, ok := types.Unalias(t).(*types.Pointer)
	if !ok {
		return false
	}
	name, ok := types.Unalias(p.Elem()).(*types.Named)
	return ok && name.Obj().Name() == typeName && isOf(name.Obj(), GdaskPath)
}

// resolve returns the signature of the function that e refers to. It returns nil if there
// are several candidates or the function belongs to another program.
func (f *functions) resolve(e ast.Expr) *Signature {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return f.resolveVariable(f.from.Info.Uses[e])
	case *ast.SelectorExpr:
		return f.resolveVariable(f.from.Info.Uses[e.Sel])
	case *ast.CallExpr:
		return f.resolveCall(e)
	}
	return nil
}

// resolveCall resolves calls to gdask.Func, ActorFunc and the With method.
func (f *functions) resolveCall(call *ast.CallExpr) *Signature {
	fn := calledGdask(f.from.Info, call)
	if fn == nil {
		return nil
	}

	switch fn.Name() {
	case "Func", "ActorFunc":
		if len(call.Args) != 2 {
			return nil
		}
		if t, ok := f.from.Info.TypeOf(call.Args[1]).Underlying().(*types.Signature); ok {
			return signatureOf(t)
		}
	case "With":
		if method, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr); ok {
			return f.resolve(method.X)
		}
	}

	return nil
}

// resolveVariable resolves a variable in this package or an imported one.
func (f *functions) resolveVariable(o types.Object) *Signature {
	if !isFunction(o) || f.open[o] {
		return nil
	}
	if o.Pkg() != f.from.Types {
		return f.from.Imported[packagePath(o.Pkg())][o.Name()].Signature
	}

	f.open[o] = true
	defer delete(f.open, o)

	var found *Signature
	for _, value := range f.assigned[o] {
		s := f.resolve(value)
		if s == nil || (found != nil && found.Type != s.Type) {
			return nil
		}
		found = s
	}
	return found
}

// exported returns the registered functions that are visible to importing packages.
func (f *functions) exported() Functions {
	found := Functions{}
	scope := f.from.Types.Scope()
	for _, name := range scope.Names() {
		if o := scope.Lookup(name); o.Exported() && isFunction(o) {
			known := Function{Signature: f.resolveVariable(o), Options: f.optionsOfVariable(o, token.NoPos)}
			if known.Signature != nil || known.Options != nil {
				found[name] = known
			}
		}
	}
	return found
}

package check

import (
	"go/ast"
	"go/types"
	"reflect"
)

// checkCall checks a call to a function or method of package gdask.
func (c *checker) checkCall(call *ast.CallExpr) {
	fn := calledGdask(c.Info, call)
	if fn == nil {
		return
	}

	isMethod := fn.Signature().Recv() != nil
	switch name := fn.Name(); {
	case name == "Func" || name == "ActorFunc":
		c.checkRegistration(call)
	case name == "Call" && !isMethod:
		c.checkActorCall(call)
	case name == "With":
		c.checkWith(call)
	case name == "Attribute":
		c.checkAttribute(call)
	case fn.Signature().Variadic():
		function := c.functionOf(call, fn)
		if function == nil {
			return
		}

		s := c.functions.resolve(function)
		if s == nil || call.Ellipsis.IsValid() {
			return
		}

		a := arguments{c: c, function: types.ExprString(function), signature: s, futures: takesFutures(fn)}
		firstVariadic := min(fn.Signature().Params().Len()-1, len(call.Args))
		args := call.Args[firstVariadic:]
		if name == "Map" && isMethod {
			a.checkMap(call, args)
			return
		}
		a.check(call, args)
	}
}

// functionOf returns the expression for the registered function that call invokes, or nil
// if there is none.
func (c *checker) functionOf(call *ast.CallExpr, fn *types.Func) ast.Expr {
	if recv := fn.Signature().Recv(); recv != nil && isFunctionType(recv.Type()) {
		if method, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr); ok && !c.isMethodExpression(method) {
			return method.X
		}
		return nil
	}

	for i := range fn.Signature().Params().Len() {
		if isFunctionType(fn.Signature().Params().At(i).Type()) && i < len(call.Args) {
			return call.Args[i]
		}
	}
	return nil
}

// isMethodExpression reports whether s is a method expression such as (*Function[int]).Submit.
func (c *checker) isMethodExpression(s *ast.SelectorExpr) bool {
	return c.Info.Types[s.X].IsType()
}

// takesFutures reports whether fn creates tasks and therefore accepts futures as arguments.
func takesFutures(fn *types.Func) bool {
	switch fn.Name() {
	case "Submit", "Do", "Map", "Delay":
		return true
	}
	return false
}

// arguments checks the arguments of one call.
type arguments struct {
	c         *checker
	function  string // as written in the source
	signature *Signature
	futures   bool // whether futures are allowed
}

func (a arguments) check(call *ast.CallExpr, args []ast.Expr) {
	if !a.checkCount(call, args) {
		return
	}
	for i, e := range args {
		a.report(e, i, a.problem(e, a.signature.accepts(i)))
	}
}

func (a arguments) report(e ast.Expr, i int, problem string) {
	if problem != "" {
		a.c.reportf(e.Pos(), "argument %d of %s (%s) %s", i+1, a.function, a.signature.Type, problem)
	}
}

// checkCount checks the number of arguments. If one of them is a context, the report
// names it as the likely cause.
func (a arguments) checkCount(call *ast.CallExpr, args []ast.Expr) bool {
	want := len(a.signature.Params)
	qualifier := ""
	if a.signature.Variadic {
		want--
		qualifier = "at least "
	}
	if len(args) == want || (a.signature.Variadic && len(args) > want) {
		return true
	}

	hint := ""
	for _, e := range args {
		if t := a.c.Info.TypeOf(e); t != nil && text(t) == "context.Context" {
			hint = "; do not pass a context, the function receives its own"
		}
	}

	noun := "arguments"
	if want == 1 {
		noun = "argument"
	}

	a.c.reportf(call.Rparen, "%s (%s) takes %s%d %s, got %d%s",
		a.function, a.signature.Type, qualifier, want, noun, len(args), hint)
	return false
}

// checkMap checks the arguments of Map, which are slices holding the arguments of the
// individual calls.
func (a arguments) checkMap(call *ast.CallExpr, args []ast.Expr) {
	if !a.checkCount(call, args) {
		return
	}

	slices := 0
	for i, e := range args {
		want := a.signature.accepts(i)
		t := types.Unalias(a.c.Info.TypeOf(e))
		column, isSlice := t.Underlying().(*types.Slice)
		switch {
		case types.IsInterface(t) || hasTypeParameter(t) || want.unknown():
			slices++ // may be a slice at run time
		case !isSlice || text(t) == want.Text:
			a.report(e, i, a.problem(e, want))
		default:
			slices++
			problem := a.elementProblem(e, want)
			if problem == "" {
				problem = a.typeProblem(column.Elem(), want)
			}
			if problem != "" {
				a.report(e, i, "has an element that "+problem)
			}
		}
	}

	if slices == 0 {
		a.c.reportf(call.Rparen, "Map of %s has no slice argument; pass one slice per parameter", a.function)
	}
}

// checkActorCall checks gdask.Call.
func (c *checker) checkActorCall(call *ast.CallExpr) {
	object, name, ok := c.actorMember(call)
	if !ok || call.Ellipsis.IsValid() {
		return
	}

	method := types.NewMethodSet(object).Lookup(nil, name)
	if method == nil {
		c.reportf(call.Args[2].Pos(), "%s has no exported method %s", shortText(object), name)
		return
	}

	t, _ := method.Type().(*types.Signature)
	s := signatureOf(t)
	a := arguments{c: c, function: "method " + name, signature: s}
	a.check(call, call.Args[3:])

	if want := c.typeArgument(call, 0); want != nil {
		c.checkResult(call, "method "+name, t, want, "Call")
	}
}

// checkAttribute checks gdask.Attribute.
func (c *checker) checkAttribute(call *ast.CallExpr) {
	object, name, ok := c.actorMember(call)
	if !ok || types.IsInterface(object) {
		return
	}

	member, _, _ := types.LookupFieldOrMethod(object, true, c.Types, name)
	if field, isField := member.(*types.Var); !isField || !field.Exported() {
		c.reportf(call.Args[2].Pos(), "%s has no exported field %s", shortText(object), name)
	}
}

// actorMember returns the type of the actor's object and the name of the method or field
// that call refers to.
func (c *checker) actorMember(call *ast.CallExpr) (object types.Type, name string, ok bool) {
	if len(call.Args) < 3 {
		return nil, "", false
	}

	actor, isNamed := types.Unalias(c.Info.TypeOf(call.Args[1])).(*types.Named)
	if !isNamed || actor.TypeArgs().Len() != 1 || hasTypeParameter(actor) {
		return nil, "", false
	}

	name, ok = c.constantText(call.Args[2])
	return actor.TypeArgs().At(0), name, ok
}

// checkRegistration reports registrations that gdask.Func or ActorFunc would reject at
// program startup.
func (c *checker) checkRegistration(call *ast.CallExpr) {
	if len(call.Args) != 2 {
		return
	}

	name := types.ExprString(call.Args[0])
	t := c.Info.TypeOf(call.Args[1])
	if types.IsInterface(t) || hasTypeParameter(t) {
		return
	}

	fn, ok := t.Underlying().(*types.Signature)
	if !ok {
		c.reportf(call.Args[1].Pos(), "%s is registered with a value of type %s; pass a function", name, shortText(t))
		return
	}

	for i := range fn.Params().Len() {
		p := fn.Params().At(i).Type()
		if i > 0 && text(p) == "context.Context" {
			c.reportf(call.Args[1].Pos(), "%s takes a context.Context as parameter %d; it must be the first parameter",
				name, i+1)
		}
		if isUnserializable(p) {
			c.reportf(call.Args[1].Pos(), "parameter %d of %s has type %s, which cannot be sent to a worker",
				i+1, name, shortText(p))
		}
	}

	if want := c.typeArgument(call, 0); want != nil {
		c.checkResult(call, name, fn, want, "Func")
	}
}

// isUnserializable reports whether t cannot be serialized as an argument or result.
func isUnserializable(t types.Type) bool {
	if method, _, _ := types.LookupFieldOrMethod(t, true, nil, "MarshalJSON"); method != nil {
		return false
	}

	switch kindOf(t.Underlying()) {
	case reflect.Chan, reflect.Func, reflect.UnsafePointer, reflect.Uintptr:
		return true
	}
	return false
}

// checkResult checks a function's result type against the call's type argument.
func (c *checker) checkResult(call *ast.CallExpr, name string, fn *types.Signature, want types.Type, caller string) {
	results := fn.Results().Len()
	if results > 0 && text(fn.Results().At(results-1).Type()) == text(types.Universe.Lookup("error").Type()) {
		results--
	}

	switch {
	case results > 1:
		c.reportf(call.Args[len(call.Args)-1].Pos(),
			"%s returns %d values; return at most one value, such as a struct, and an error",
			name, results)
	case results == 1:
		have := fn.Results().At(0).Type()
		if hasTypeParameter(have) || hasTypeParameter(want) || text(have) == text(want) ||
			(types.IsInterface(want) && infoOf(have).Implements(infoOf(want))) {
			return
		}
		c.reportf(call.Pos(), "%s returns %s but is called as %s[%s]; the types must match",
			name, shortText(have), caller, shortText(want))
	}
}

// typeArgument returns the i'th type argument of a call, whether explicit or inferred.
func (c *checker) typeArgument(call *ast.CallExpr, i int) types.Type {
	fun := ast.Unparen(call.Fun)
	switch f := fun.(type) {
	case *ast.IndexExpr:
		fun = f.X
	case *ast.IndexListExpr:
		fun = f.X
	}

	name, ok := fun.(*ast.Ident)
	if s, isSelector := fun.(*ast.SelectorExpr); isSelector {
		name = s.Sel
		ok = true
	}
	if !ok {
		return nil
	}

	if args := c.Info.Instances[name].TypeArgs; args.Len() > i {
		return args.At(i)
	}
	return nil
}

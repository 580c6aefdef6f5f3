package task

import "reflect"

// Declare returns a stub, with the given name and type, for a function that is registered
// in another process. The stub can create calls but cannot be invoked.
func Declare(name string, t reflect.Type) (*Function, error) {
	return newFunction(name, reflect.MakeFunc(t, nil).Interface())
}

// AnySignature is the signature of calls created by a function from [DeclareName].
const AnySignature = 0

// DeclareName is like [Declare], for callers that only know the function's name and
// result type. It accepts any arguments; the process that runs the function checks them.
func DeclareName(name string, result reflect.Type) (*Function, error) {
	in := []reflect.Type{reflect.TypeFor[[]any]()}
	out := []reflect.Type{result}
	f, err := Declare(name, reflect.FuncOf(in, out, true))
	if err != nil {
		return nil, err
	}

	f.sig = AnySignature
	f.byName = true
	return f, nil
}

// likelyParameter guesses the parameter type for an argument of type t. It returns t
// itself, or any for a container of futures, since their results have a different type.
func likelyParameter(t reflect.Type) reflect.Type {
	inner := t
	for inner.Kind() == reflect.Slice || inner.Kind() == reflect.Array || inner.Kind() == reflect.Map {
		inner = inner.Elem()
	}

	if inner.Implements(refType) {
		return anyType
	}
	return t
}

// Package check statically checks source code that uses package gdask.
package check

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
)

// Import paths of the packages whose calls are checked.
const (
	GdaskPath   = "github.com/gdask/gdask/sdk/gdask"
	clusterPath = "github.com/gdask/gdask/core/cluster"
	sdkPath     = "github.com/gdask/gdask/sdk"
)

// Package is a parsed and type-checked package.
type Package struct {
	Fset  *token.FileSet
	Files []*ast.File
	Types *types.Package
	Info  *types.Info

	// Imported holds the registered functions of imported packages, keyed by import path.
	Imported map[string]Functions
}

// Functions holds a package's registered functions, keyed by exported variable name.
type Functions map[string]Function

// Function is what is known about a variable that holds a function or a runtime.
type Function struct {
	Signature *Signature // nil if unknown
	Options   []string   // the fields that With has set
}

// Diagnostic is a call that would be rejected at run time, or that drops options.
type Diagnostic struct {
	Pos  token.Pos
	Text string
}

// Check returns the mistakes in the package and the registered functions that it exports.
func (p *Package) Check() ([]Diagnostic, Functions) {
	c := &checker{Package: p, functions: findFunctions(p)}
	for _, file := range p.Files {
		c.ignored = append(c.ignored, ignoredSections(p.Fset, file)...)
	}

	for _, file := range p.Files {
		for n := range ast.Preorder(file) {
			if call, ok := n.(*ast.CallExpr); ok {
				c.checkCall(call)
			}
		}
	}

	c.checkMain()
	return c.diagnostics, c.functions.exported()
}

// checker checks one package.
type checker struct {
	*Package
	functions   *functions
	ignored     []section
	diagnostics []Diagnostic
}

func (c *checker) reportf(at token.Pos, format string, args ...any) {
	for _, s := range c.ignored {
		if s.from <= at && at < s.to {
			return
		}
	}
	c.diagnostics = append(c.diagnostics, Diagnostic{Pos: at, Text: fmt.Sprintf(format, args...)})
}

// calledGdask returns the callee if it is a function or method of package gdask, and nil
// otherwise.
func calledGdask(info *types.Info, call *ast.CallExpr) *types.Func {
	fun := ast.Unparen(call.Fun)
	switch f := fun.(type) { // strip type arguments
	case *ast.IndexExpr:
		fun = ast.Unparen(f.X)
	case *ast.IndexListExpr:
		fun = ast.Unparen(f.X)
	}

	var name *ast.Ident
	switch f := fun.(type) {
	case *ast.Ident:
		name = f
	case *ast.SelectorExpr:
		name = f.Sel
	default:
		return nil
	}

	if f, ok := info.Uses[name].(*types.Func); ok && isOf(f, GdaskPath) {
		return f
	}
	return nil
}

// isOf reports whether o belongs to the package with the given import path.
func isOf(o types.Object, path string) bool {
	return o.Pkg() != nil && packagePath(o.Pkg()) == path
}

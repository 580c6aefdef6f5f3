package check

import (
	"go/ast"
	"go/constant"
	"go/types"
)

// checkMain reports a program that starts its own worker processes but does not call
// Main, which they need to become workers.
func (c *checker) checkMain() {
	if c.Types.Name() != "main" || c.Types.Scope().Lookup("main") == nil {
		return
	}

	registers := false
	for _, functions := range c.Imported {
		for _, f := range functions {
			registers = registers || f.Signature != nil
		}
	}

	var client *ast.CallExpr
	for _, file := range c.Files {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.Ident:
				if isEntryPoint(c.Info.Uses[n]) {
					return
				}
			case *ast.CallExpr:
				switch fn := calledGdask(c.Info, n); {
				case fn == nil:
				case fn.Name() == "Func" || fn.Name() == "ActorFunc" || fn.Name() == "Define":
					registers = true
				case fn.Name() == "NewClient" && len(n.Args) == 1 && client == nil:
					client = n
				}
			}
		}
	}

	if registers && client != nil {
		c.reportf(client.Pos(),
			"NewClient starts workers by re-executing this program, but main does not start with cluster.Main")
	}
}

// isEntryPoint reports whether o is one of the functions that run the worker when the
// program is started as one.
func isEntryPoint(o types.Object) bool {
	f, ok := o.(*types.Func)
	if !ok {
		return false
	}

	switch f.Name() {
	case "Main":
		return isOf(f, GdaskPath) || isOf(f, clusterPath)
	case "RunTests":
		return isOf(f, clusterPath)
	case "Serve":
		return isOf(f, sdkPath)
	}
	return false
}

// constantText returns the value of a string constant.
func (c *checker) constantText(e ast.Expr) (string, bool) {
	v := c.Info.Types[e].Value
	if v == nil || v.Kind() != constant.String {
		return "", false
	}
	return constant.StringVal(v), true
}

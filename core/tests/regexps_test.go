package tests_test

import (
	"go/ast"
	"go/types"
	"regexp"
	"strconv"
	"testing"
)

// An invalid lazy expression would otherwise panic only when a user reaches it.
func TestLazyRegexps_Compile(t *testing.T) {
	for _, f := range goFiles(t) {
		for node := range ast.Preorder(f.ast) {
			call, ok := node.(*ast.CallExpr)
			if !ok || types.ExprString(call.Fun) != "lazyregexp.New" {
				continue
			}
			literal, ok := call.Args[0].(*ast.BasicLit)
			if !ok {
				continue
			}

			expression, _ := strconv.Unquote(literal.Value) // the parser has checked it
			if _, err := regexp.Compile(expression); err != nil {
				t.Errorf("%s:%d: %v", f.path, f.line(call.Pos()), err)
			}
		}
	}
}

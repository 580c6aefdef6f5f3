package tests_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"testing"
)

// exemptPackage matches the files of the Python packages that predate the style checks.
var exemptPackage = regexp.MustCompile(`^sdk/python/gdask_(graph|plugin|program|worker)/`)

func TestStyle_OneStepPerStatement(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.generated || exemptPackage.MatchString(f.path) {
			continue
		}

		for n := range ast.Preorder(f.ast) {
			if problem := styleProblem(n, f.test()); problem != "" {
				t.Errorf("%s:%d: %s", f.path, f.line(n.Pos()), problem)
			}
		}
	}
}

func TestStyle_Rules(t *testing.T) {
	for statement, wantProblem := range map[string]bool{
		"if err := f(); err != nil {}":     false,
		"if s.v, err = f(); err != nil {}": false,
		"if f(); done {}":                  true,
		"if n++; n > 1 {}":                 true,
		"if s.v = nil; err != nil {}":      true,
		"switch f(); {}":                   true,
		"a, b = b, a":                      false,
		"a, b, c = 1, 2, 3":                true,
		"_ = (a && b) || c":                false,
		"_ = a && b || c":                  true,
	} {
		function, err := parser.ParseExpr("func() {" + statement + "}")
		if err != nil {
			t.Fatal(err)
		}

		problems := ""
		for n := range ast.Preorder(function) {
			problems += styleProblem(n, false)
		}
		if (problems != "") != wantProblem {
			t.Errorf("%s: got %q, want a problem: %v", statement, problems, wantProblem)
		}
	}
}

func TestStyle_TestNamesStartWithSubject(t *testing.T) {
	sentence := regexp.MustCompile(`^Test(A|An|The|What|Who)[A-Z][a-z]`)
	subject := regexp.MustCompile(`^TestWhoHas`)

	for _, f := range goFiles(t) {
		if exemptPackage.MatchString(f.path) {
			continue
		}

		for _, decl := range f.ast.Decls {
			function, ok := decl.(*ast.FuncDecl)
			if ok && sentence.MatchString(function.Name.Name) && !subject.MatchString(function.Name.Name) {
				t.Errorf("%s:%d: %s is a sentence; use TestSubject_Case", f.path, f.line(decl.Pos()), function.Name)
			}
		}
	}
}

// styleProblem describes how n packs several steps into one, or returns "".
func styleProblem(n ast.Node, inTest bool) string {
	switch n := n.(type) {
	case *ast.IfStmt:
		if hidesSideEffect(n.Init) {
			return "side effect in an if header; move it to its own statement"
		}
	case *ast.SwitchStmt:
		if hidesSideEffect(n.Init) {
			return "side effect in a switch header; move it to its own statement"
		}
	case *ast.AssignStmt:
		// Tests often create several fixtures of one type.
		if len(n.Rhs) > 2 && !inTest {
			return "assignment of more than two values; use one statement for each"
		}
	case *ast.BinaryExpr:
		if n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)) {
			return "condition mixes && and ||; add parentheses"
		}
	}
	return ""
}

var statusVariable = regexp.MustCompile(`(?i)^(\w*err\w*|ok|found)$`)

// hidesSideEffect reports whether a header's statement does more than declare variables or
// obtain the status that the condition checks.
func hidesSideEffect(header ast.Stmt) bool {
	if header == nil {
		return false
	}

	assignment, ok := header.(*ast.AssignStmt)
	if !ok {
		return true
	}
	if assignment.Tok == token.DEFINE {
		return false
	}

	last := assignment.Lhs[len(assignment.Lhs)-1]
	return len(assignment.Rhs) > 1 || !statusVariable.MatchString(types.ExprString(last))
}

func isConjunction(e ast.Expr) bool {
	binary, ok := e.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}

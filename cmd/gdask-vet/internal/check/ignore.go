package check

import (
	"go/ast"
	"go/token"
	"regexp"
)

// directive matches the staticcheck-style comment that suppresses reports.
var directive = regexp.MustCompile(`^//lint:(file-)?ignore (?:\S+,)?gdask(?:,\S+)? \S`)

// section is a range of positions in a file.
type section struct{ from, to token.Pos }

// ignoredSections returns the sections of f that directives suppress: the whole file, or the
// nodes that start on a directive's line or the next one.
func ignoredSections(fset *token.FileSet, f *ast.File) (ignored []section) {
	lines := map[int]bool{}
	for _, group := range f.Comments {
		for _, c := range group.List {
			m := directive.FindStringSubmatch(c.Text)
			if m == nil {
				continue
			}
			if m[1] != "" {
				return []section{{from: f.FileStart, to: f.FileEnd}}
			}

			line := fset.Position(c.Pos()).Line
			lines[line] = true
			lines[line+1] = true
		}
	}

	if len(lines) == 0 {
		return nil
	}

	for n := range ast.Preorder(f) {
		switch n.(type) {
		case ast.Stmt, ast.Decl, ast.Spec, ast.Expr:
			if lines[fset.Position(n.Pos()).Line] {
				ignored = append(ignored, section{from: n.Pos(), to: n.End()})
			}
		}
	}

	return ignored
}

package programhost

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	fileName   = regexp.MustCompile(`[\w/]+\.go\b`)
	methodName = regexp.MustCompile(`\b([A-Za-z]\w*)\.([A-Za-z]\w*)\b`)
)

// TestDoc_ReferencesExist checks that the files and methods named in doc.go still exist.
func TestDoc_ReferencesExist(t *testing.T) {
	page, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}

	text := strings.ReplaceAll(string(page), "\n//", "")
	methods := map[string]bool{"Task.Run": true} // declared in package worker
	files := fileName.FindAllString(text, -1)
	for _, f := range files {
		if _, err := os.Stat(f); err != nil {
			f = filepath.Join("..", f) // exec and engine are sibling directories
		}
		addMethods(t, methods, f)
	}

	named := methodName.FindAllString(fileName.ReplaceAllString(text, ""), -1)
	if len(files) < 10 || len(named) < 20 {
		t.Errorf("found only %d files and %d methods", len(files), len(named))
	}

	for _, name := range named {
		if !methods[name] {
			t.Errorf("no file that the page names has %s", name)
		}
	}
}

// addMethods adds the methods declared in the file at path, in the form Type.Method.
func addMethods(t *testing.T, methods map[string]bool, path string) {
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Error(err)
		return
	}

	for _, d := range f.Decls {
		if method, ok := d.(*ast.FuncDecl); ok && method.Recv != nil {
			receiver := method.Recv.List[0].Type
			if pointer, ok := receiver.(*ast.StarExpr); ok {
				receiver = pointer.X
			}
			methods[receiver.(*ast.Ident).Name+"."+method.Name.Name] = true
		}
	}
}

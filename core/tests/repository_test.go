package tests_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/gdask/gdask"

// TestMain runs the tests from the repository root, because they inspect the whole tree.
func TestMain(m *testing.M) {
	if err := os.Chdir("../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// goFile is a parsed Go file. Its path is relative to the repository root.
type goFile struct {
	path      string
	text      string
	ast       *ast.File
	fset      *token.FileSet
	generated bool
}

func (f goFile) test() bool { return strings.HasSuffix(f.path, "_test.go") }

func (f goFile) line(p token.Pos) int { return f.fset.Position(p).Line }

// sourceFiles lists the files of the repository, skipping hidden directories, testdata, bin, dist and node_modules.
func sourceFiles(t *testing.T) (paths []string) {
	t.Helper()

	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		name := d.Name()
		if !d.IsDir() {
			paths = append(paths, filepath.ToSlash(path))
		} else if path != "." && (strings.HasPrefix(name, ".") || slices.Contains([]string{"testdata", "bin", "dist", "node_modules"}, name)) {
			return filepath.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// parsedFiles is set by the first call of goFiles, since parsing takes seconds. These tests do not run in parallel.
var parsedFiles []goFile

// goFiles returns the Go files among the source files.
func goFiles(t *testing.T) []goFile {
	t.Helper()
	if parsedFiles != nil {
		return parsedFiles
	}

	var files []goFile
	for _, path := range sourceFiles(t) {
		if !strings.HasSuffix(path, ".go") {
			continue
		}

		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		fset := token.NewFileSet()
		parsed, err := parser.ParseFile(fset, path, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, goFile{path, string(text), parsed, fset, ast.IsGenerated(parsed)})
	}

	if len(files) < 20 {
		t.Fatalf("found %d Go files; the test must see the whole tree", len(files))
	}

	parsedFiles = files
	return files
}

func TestRepository_PackageComments(t *testing.T) {
	documented := map[string]bool{}
	for _, f := range goFiles(t) {
		if f.test() || f.generated {
			continue
		}
		dir := filepath.Dir(f.path)
		documented[dir] = documented[dir] || f.ast.Doc != nil
	}

	for dir, ok := range documented {
		if !ok {
			t.Errorf("package in %s has no package comment", dir)
		}
	}
}

func TestRepository_ExportedNamesDocumented(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test() || f.generated || f.ast.Name.Name == "main" {
			continue
		}

		for _, d := range f.ast.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Name.IsExported() && d.Doc == nil && exportedReceiver(d) && !conventional(d) {
					t.Errorf("%s:%d: %s has no comment", f.path, f.line(d.Pos()), d.Name.Name)
				}
			case *ast.GenDecl:
				checkSpecs(t, f, d)
			}
		}
	}
}

// conventional reports whether d implements a well-known interface method, which needs
// no doc comment.
func conventional(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return false
	}

	switch d.Name.Name {
	case "Error", "Unwrap", "Is", "As", "String", "Close", "Len", "Less", "Swap", "Push", "Pop", "Read", "Write",
		"MarshalText", "UnmarshalText", "MarshalBinary", "UnmarshalBinary", "MarshalJSON", "UnmarshalJSON":
		return true
	}
	return false
}

func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}

	typ := d.Recv.List[0].Type
	for {
		switch x := typ.(type) {
		case *ast.StarExpr:
			typ = x.X
		case *ast.IndexExpr:
			typ = x.X
		case *ast.IndexListExpr:
			typ = x.X
		case *ast.Ident:
			return x.IsExported()
		default:
			return false
		}
	}
}

func checkSpecs(t *testing.T, f goFile, d *ast.GenDecl) {
	t.Helper()

	for _, s := range d.Specs {
		switch s := s.(type) {
		case *ast.TypeSpec:
			if s.Name.IsExported() && d.Doc == nil && s.Doc == nil && s.Comment == nil {
				t.Errorf("%s:%d: type %s has no comment", f.path, f.line(s.Pos()), s.Name.Name)
			}
		case *ast.ValueSpec:
			for _, n := range s.Names {
				if n.IsExported() && d.Doc == nil && s.Doc == nil && s.Comment == nil {
					t.Errorf("%s:%d: %s has no comment", f.path, f.line(n.Pos()), n.Name)
				}
			}
		}
	}
}

// topLevel matches the entries allowed in the repository root.
var topLevel = regexp.MustCompile(`^(core|plugins|sdk|builtin|cmd|examples|go\.mod|go\.sum|Makefile|README\.md|CHANGELOG\.md|LICENSE|\..+)$`)

func TestRepository_TopLevel(t *testing.T) {
	entries, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}

	for _, e := range entries {
		// bin and dist are build output that Git ignores.
		if n := e.Name(); !topLevel.MatchString(n) && n != "bin" && n != "dist" {
			t.Errorf("%s has no place at the top level", n)
		}
	}

	for _, must := range []string{"LICENSE", "CHANGELOG.md", "README.md", "Makefile", ".golangci.yml", ".ci/run", ".tools/go.mod", "core/ARCHITECTURE.md"} {
		if _, err := os.Stat(must); err != nil {
			t.Errorf("%v", err)
		}
	}

	licence, err := os.ReadFile("LICENSE")
	if err != nil || !strings.Contains(string(licence), "Apache License") ||
		!strings.Contains(string(licence), "END OF TERMS AND CONDITIONS") {
		t.Errorf("LICENSE is not the whole Apache License: %v", err)
	}
}

var architecturePath = regexp.MustCompile("`((?:core|plugins|sdk|builtin|cmd|examples)(?:/[\\w.*-]+)+)`")

// TestArchitecture_ReferencesExist checks that every path mentioned in
// core/ARCHITECTURE.md and its companion pages exists.
func TestArchitecture_ReferencesExist(t *testing.T) {
	var paths [][]string
	for _, page := range []string{"core/ARCHITECTURE.md", "core/CONTRIBUTING.md", "core/DESIGN.md", "sdk/wire/EXTENSIONS.md"} {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, architecturePath.FindAllStringSubmatch(string(text), -1)...)
	}

	if len(paths) < 20 {
		t.Errorf("found only %d paths", len(paths))
	}

	for _, p := range paths {
		if found, err := filepath.Glob(p[1]); err != nil || len(found) == 0 {
			t.Errorf("there is no %s", p[1])
		}
	}
}

func TestMinimalPlugin_Size(t *testing.T) {
	text, err := os.ReadFile("examples/worker-minimal/main.go")
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(text), "\n"); n > 20 {
		t.Errorf("examples/worker-minimal/main.go has %d lines; a plugin must fit into 20", n)
	}
}

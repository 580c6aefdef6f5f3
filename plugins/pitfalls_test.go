package plugins

import (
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

// sourceTree holds the module's test functions and non-test Go files.
type sourceTree struct {
	tests   map[string]bool   // directory.Function
	sources map[string]string // non-test Go files
}

var pythonTest = regexp.MustCompile(`(?m)^def (test_\w+)\(`)

func readTree(t *testing.T) sourceTree {
	t.Helper()

	tr := sourceTree{map[string]bool{}, map[string]string{}}
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch name := d.Name(); {
		case err != nil:
			return err
		case d.IsDir() && path != ".." && (strings.HasPrefix(name, ".") || name == "testdata" || name == "bin"):
			return filepath.SkipDir
		case d.IsDir():
			return nil
		}
		return tr.add(path)
	})
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

func (tr sourceTree) add(path string) error {
	dir := filepath.ToSlash(strings.TrimPrefix(filepath.Dir(path), ".."+string(filepath.Separator)))
	ext := filepath.Ext(path)
	if ext != ".go" && ext != ".py" {
		return nil
	}

	text, err := os.ReadFile(path)
	switch {
	case err != nil:
		return err
	case ext == ".py":
		for _, m := range pythonTest.FindAllStringSubmatch(string(text), -1) {
			tr.tests[dir+"."+m[1]] = true
		}
		return nil
	case !strings.HasSuffix(path, "_test.go"):
		tr.sources[path] = string(text)
		return nil
	}

	file, err := parser.ParseFile(token.NewFileSet(), path, text, 0)
	if err != nil {
		return err
	}

	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil &&
			(strings.HasPrefix(f.Name.Name, "Test") || strings.HasPrefix(f.Name.Name, "Fuzz")) {
			tr.tests[dir+"."+f.Name.Name] = true
		}
	}

	return nil
}

// Each answer must be backed by an existing test or by the absence of the cause.
func TestPitfalls_AllCovered(t *testing.T) {
	tr := readTree(t)
	if len(tr.tests) < 100 || len(tr.sources) < 100 {
		t.Fatalf("found %d tests and %d sources", len(tr.tests), len(tr.sources))
	}

	const count = 34
	if len(pitfalls) != count {
		t.Errorf("%d pitfalls, want %d", len(pitfalls), count)
	}

	for i, x := range pitfalls {
		if x.number != i+1 {
			t.Errorf("pitfall %d stands at place %d", x.number, i+1)
		}
		if x.what == "" || !strings.HasSuffix(x.response, ".") || strings.Count(x.response, ". ") > 0 {
			t.Errorf("pitfall %d, %q, wants an answer of one sentence: %q", x.number, x.what, x.response)
		}
		if len(x.shown) == 0 && x.absent == "" {
			t.Errorf("pitfall %d: nothing shows that %q does not happen", x.number, x.what)
		}

		for _, test := range x.shown {
			if !tr.tests[test] {
				t.Errorf("pitfall %d: there is no test %s", x.number, test)
			}
		}

		for path, text := range tr.sources {
			// These packages start commands, tests and benchmarks, not plugins, and keep the forking thread alive.
			dir := filepath.ToSlash(filepath.Dir(path))
			startsCommands := x.absent == "Pdeathsig" &&
				slices.Contains([]string{"../sdk/helper/command", "../sdk/helper/testing/testhosts", "../cmd/scalebench"}, dir)
			if x.absent != "" && strings.Contains(text, x.absent) && !startsCommands {
				t.Errorf("pitfall %d: %s has %q", x.number, path, x.absent)
			}
		}
	}
}

// Only Unix systems can guarantee that plugin processes are terminated.
func TestPitfalls_UnsupportedOS(t *testing.T) {
	text, err := os.ReadFile("../sdk/helper/process/start_other.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, want := range []string{
		"//go:build !unix\n", "Reason: ReasonSpawn, Err: errUnix}",
		"worker and plugin processes require a Unix system; use the in-process threadpool worker class",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("../sdk/helper/process/start_other.go lacks %q", want)
		}
	}
}

func TestPitfalls_GoPluginVersion(t *testing.T) {
	text, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`(?m)^\s+github.com/hashicorp/go-plugin v1\.([89]|\d\d+)\.`).Match(text) {
		t.Error("go.mod does not require github.com/hashicorp/go-plugin v1.8.0 or a later v1")
	}
}

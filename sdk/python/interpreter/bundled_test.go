package interpreter

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// An import that keeps its real name would fail, or mix two releases.
func TestInstallBundled_RenamesAllImports(t *testing.T) {
	dir := t.TempDir()
	if err := installBundled(dir); err != nil {
		t.Fatal(err)
	}

	paths, err := filepath.Glob(filepath.Join(dir, bundledName, "*", "*.py"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("no modules were installed: %v", err)
	}

	nested, _ := filepath.Glob(filepath.Join(dir, bundledName, "gdask", "*", "*.py"))
	sources, _ := filepath.Glob("../gdask/*/*.py")
	if len(nested) != len(sources) {
		t.Fatalf("installed %d modules of subpackages, want %d; see gdask/source.go", len(nested), len(sources))
	}
	paths = append(paths, nested...)

	realName := regexp.MustCompile(`(?m)^\s*(from|import) gdask(_pickle)?\b.*`)
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if line := realName.Find(text); line != nil {
			t.Errorf("%s has %q; use the form \"from gdask import name\"", filepath.Base(path), line)
		}
	}
}

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestGoVet_Diagnostics also exercises facts about functions from another package.
func TestGoVet_Diagnostics(t *testing.T) {
	tool := filepath.Join(t.TempDir(), "gdask-vet")
	if out, err := exec.Command("go", "build", "-o", tool, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	for _, folder := range []string{"lib", "program", "nomain"} {
		dir := "./internal/check/testdata/" + folder
		files, err := filepath.Glob(dir + "/*.go")
		if err != nil {
			t.Fatal(err)
		}

		want := 0
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			want += strings.Count(string(text), "// want `")
		}

		out, err := exec.Command(tool, dir).CombinedOutput()
		if found := strings.Count(string(out), ".go:"); found != want {
			t.Errorf("%s has %d mistakes, want %d:\n%s", folder, found, want, out)
		}
		if failed := new(exec.ExitError); errors.As(err, &failed) != (want > 0) {
			t.Errorf("%s: %v", folder, err)
		}
	}
}

// Users start the tool with "go run" in their own module, whose go.sum must therefore cover its dependencies.
func TestDependencies_ResolveInUserModule(t *testing.T) {
	list := exec.Command("go", "list", "-deps", "github.com/gdask/gdask/cmd/gdask-vet")
	list.Dir = "../../examples/worker-minimal"

	out, err := list.CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

//go:build python

// This test requires a Python interpreter, selected by GDASK_PYTHON. See make interop.

package interpreter

import (
	"os"
	"path/filepath"
	"testing"
)

func TestInterpreter_NoWorkingDirImports(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"json.py", "types.py", "importlib.py"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("raise SystemExit('the wrong module')"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)

	path, err := Find(t.Context(), "", "key", os.Environ())
	if err != nil {
		t.Fatal(err)
	}

	got, err := Output(t.Context(), path, os.Environ(), "import json; print(json.dumps(sys.argv[1:]))", "a")
	if err != nil || got != "[\"a\"]\n" {
		t.Errorf("got %q, %v", got, err)
	}
}

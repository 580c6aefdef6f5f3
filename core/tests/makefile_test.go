//go:build unix

package tests_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// awkwardName has the characters that make and the shell interpret.
const awkwardName = `gdask 2 (Ann's "copy") $x #1 50%`

func createFile(t *testing.T, path, content string) {
	t.Helper()

	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o700); err != nil {
		t.Fatal(err)
	}
}

// scratchCheckout returns a new directory with the Makefile and the files that it reads.
func scratchCheckout(t *testing.T, name string) string {
	t.Helper()

	parent, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	included, _ := filepath.Glob(".tools/*.mk") // the pattern is valid
	for _, file := range append(included, "Makefile", ".tools/examples.work", "core/tests/compatibility/baseline.txt") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		createFile(t, filepath.Join(parent, name, file), string(text))
	}
	return filepath.Join(parent, name)
}

// runMake runs make in dir with a go command that does nothing. The environment has only PATH and env.
func runMake(t *testing.T, dir string, env []string, args ...string) (string, error) {
	t.Helper()

	cmd := exec.CommandContext(t.Context(), "make", append(args, "GO=true")...)
	cmd.Dir = dir
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestMake_CleanStaysInCheckout(t *testing.T) {
	checkout := scratchCheckout(t, "gdask 2")
	sibling := strings.TrimSuffix(checkout, " 2")
	kept := map[string]bool{sibling + "/notes": true, checkout + "/bin/gdask": false, checkout + "/.venv/.ready": false}
	for file := range kept {
		createFile(t, file, "")
	}

	if out, err := runMake(t, checkout, []string{"OLDEST=" + sibling}, "clean", "VENV=../gdask", "BIN=../gdask"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	for file, want := range kept {
		if _, err := os.Stat(file); (err == nil) != want {
			t.Errorf("%s exists: got %v, want %v", file, err == nil, want)
		}
	}
}

func TestMake_PassesWholePaths(t *testing.T) {
	checkout := scratchCheckout(t, awkwardName)
	createFile(t, checkout+"/.venv/bin/python", "#!/bin/sh\nprintenv GDASK_BIN || true\n")

	out, err := runMake(t, checkout, []string{"VENV=" + t.TempDir()}, "--old-file=.venv/.unit-ready", "test-python")
	if want := checkout + "/bin/test/gdask\n"; err != nil || !strings.Contains(out, want) {
		t.Errorf("got %v, want GDASK_BIN=%s%s", err, want, out)
	}
}

func TestMake_RefusesUnusablePaths(t *testing.T) {
	checkout := scratchCheckout(t, "gdask")

	for _, test := range []struct{ dir, argument, want string }{
		{checkout, "BIN=my bin", "BIN must be a path without spaces"},
		{checkout, "BIN=bin ", "BIN must be a path without spaces"},
		{checkout, "BIN=", "BIN must be a path without spaces"},
		{filepath.Dir(checkout), "--file=gdask/Makefile", "run make in the checkout"},
		{scratchCheckout(t, "a:b"), "help", "colon"},
	} {
		if out, err := runMake(t, test.dir, nil, test.argument); err == nil || !strings.Contains(out, test.want) {
			t.Errorf("make %q in %s: got %v, %q, want %q", test.argument, test.dir, err, out, test.want)
		}
	}
}

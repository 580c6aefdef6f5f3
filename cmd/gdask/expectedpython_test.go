//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestExpectedPython_CommandLines(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)

	for _, name := range []string{".venv/bin/python", "src/main.py"} {
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for line, want := range map[string][2]string{
		"python src/main.py -m x":           {"python", dir + "/src"},
		"env A=b python3.12 -u -W x src":    {"python3.12", dir + "/src"},
		"/opt/bin/python -m src.main":       {"/opt/bin/python", dir},
		"python -m gdask src/main.py":       {"python", dir + "/src"},
		"python -I src/main.py":             {"python", ""},
		"uv run src/main.py":                {dir + "/.venv/bin/python", dir + "/src"},
		"uv run --frozen python -c print()": {dir + "/.venv/bin/python", dir},
		"./pythonic src/main.py":            {"", dir},
	} {
		python, args := splitPython(strings.Fields(line))
		if got := [2]string{python, programDirectory(args)}; got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestSend_RejectedWithoutEffect(t *testing.T) {
	env := environ(t, "GDASK_CLUSTER__SEND=code")
	command(t, env, "scheduler", "--port=0").want(t, exitFailed, "GDASK_CLUSTER__SEND", "starts no workers")
	command(t, env, "worker", "tcp://127.0.0.1:1").want(t, exitFailed, "has no effect here")
	command(t, append(env, "GDASK_PROGRAMS__SENDERS=nobody"), "run", "--", "true").want(t, exitFailed, "forbids sending code")
}

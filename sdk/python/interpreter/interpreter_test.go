package interpreter

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// fakePython creates a shell script that responds to the probe after printing unrelated output.
func fakePython(t *testing.T, script string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "python")
	if err := os.WriteFile(path, []byte("#!/bin/sh\necho Loading python/3.13\necho '"+Marker+"'\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestInterpreter_MissingPythonOrPackages(t *testing.T) {
	lacking := fakePython(t, "echo /true/python; echo 3.12.1; echo dask grpcio")
	old := fakePython(t, "echo /true/python; echo 3.12.1; echo; echo 2022.12.1")
	broken := fakePython(t, "echo noise >&2; echo 'bad install' >&2; exit 1")
	ancient := fakePython(t, "echo /usr/bin/python3; echo 3.6.8")
	shim := fakePython(t, `printf "pyenv: python3: command not found\n\nThe python3 command exists in these versions:\n  3.11.7\n" >&2; exit 127`)

	goneLink := filepath.Join(t.TempDir(), "python")
	goneWrapper := filepath.Join(t.TempDir(), "python")
	if err := errors.Join(os.Symlink("/gone/python3.9", goneLink), os.WriteFile(goneWrapper, []byte("#!/gone/bash\n"), 0o700)); err != nil {
		t.Fatal(err)
	}

	for python, parts := range map[string][]string{
		old: {old, "distributed 2022.12.1", "2025.4.0 or newer"},
		lacking: {lacking, "/true/python is missing dask, grpcio)",
			"install the packages with: /true/python -m pip install 'dask<=20", "' grpcio; or",
			"plugins.graph.python.cmd", "GDASK_PYTHON"},
		broken:             {broken, "exit status 1", "bad install"},
		"no-such-python-9": {"no-such-python-9", "not found"},
		ancient:            {"/usr/bin/python3 is Python 3.6.8", OldestPython + " or newer"},
		shim:               {"pyenv: python3: command not found", "3.11.7"},
		goneLink:           {"symlink target /gone/python3.9 does not exist; recreate the virtual environment"},
		goneWrapper:        {"interpreter in its #! line does not exist"},
	} {
		_, err := Find(t.Context(), python, "plugins.graph.python.cmd", os.Environ())
		var missing *MissingError
		if !errors.As(err, &missing) || len(missing.Reasons) != 1 || !strings.HasPrefix(missing.Reasons[0], python+": ") {
			t.Errorf("%s: %v", python, err)
			continue
		}

		for _, part := range parts {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%q lacks %q", err, part)
			}
		}
	}
}

func TestInterpreter_OnlyPluginsNeedGRPC(t *testing.T) {
	lacking := fakePython(t, "echo /lacking; echo 3.12.1; echo grpcio")
	start := func(configured, module string) (string, error) {
		packages := map[string]fs.FS{"plugin": fstest.MapFS{}}
		path, _, err := Plugin(t.Context(), configured, "key", os.Environ(), t.TempDir(), module, packages)
		return path, err
	}

	if path, err := start(lacking, "gdask_tasks"); err != nil || path != "/lacking" {
		t.Errorf("task process: got %q, %v", path, err)
	}
	if _, err := start(lacking, "gdask_graph.server"); err == nil || !strings.Contains(err.Error(), "/lacking -m pip install grpcio") {
		t.Errorf("plugin: got %v, want the command that installs grpcio", err)
	}

	first := filepath.Join(t.TempDir(), "python3")
	if err := os.Symlink(lacking, first); err != nil {
		t.Fatal(err)
	}
	t.Setenv(PythonEnv, "")
	t.Setenv("PATH", filepath.Dir(first)+":"+filepath.Dir(fakePython(t, "echo /complete; echo")))
	if path, err := start("", "gdask_tasks"); err != nil || path != "/complete" {
		t.Errorf("two interpreters: got %q, %v, want the one with grpcio", path, err)
	}
}

func TestInterpreter_OnlyPackageSkipsCheck(t *testing.T) {
	broken := fakePython(t, "exit 1")
	if path, err := Find(t.Context(), broken, "key", []string{checkedEnv + "=" + broken}); err != nil || path != broken {
		t.Errorf("the one that the variable names: %q, %v", path, err)
	}
	if _, err := Find(t.Context(), broken, "key", []string{checkedEnv + "=/another/python"}); err == nil {
		t.Error("another one was not checked")
	}
}

func TestInterpreter_FromEnvironment(t *testing.T) {
	t.Setenv(PythonEnv, fakePython(t, "echo /from/env; echo"))
	if path, err := Find(t.Context(), "", "key", os.Environ()); err != nil || path != "/from/env" {
		t.Errorf("got %q, %v", path, err)
	}

	named := fakePython(t, "echo /from/config; echo")
	if path, err := Find(t.Context(), named, "key", os.Environ()); err != nil || path != "/from/config" {
		t.Errorf("got %q, %v", path, err)
	}
}

func TestInterpreter_IgnoresTrailingOutput(t *testing.T) {
	wrapper := fakePython(t, "echo '{}'; echo; echo '"+Marker+"'; echo module unloaded; exit 1")
	if out, err := Output(t.Context(), wrapper, os.Environ(), "..."); err != nil || out != "{}\n" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestInterpreter_SaysFirstThatNoEnvironmentIsActive(t *testing.T) {
	python := fakePython(t, "echo /usr/bin/python3; echo 3.12.1; echo dask")
	t.Setenv(PythonEnv, "")
	t.Setenv("PATH", filepath.Dir(python))

	for variable, isOutside := range map[string]bool{
		"A=b": true, "CONDA_DEFAULT_ENV=base": true, "CONDA_DEFAULT_ENV=work": false, "VIRTUAL_ENV=/work": false, PythonEnv + "=" + python: false,
	} {
		_, err := Find(t.Context(), "", "key", []string{variable})
		if err == nil || strings.HasPrefix(err.Error(), "gdask was started outside a virtual environment;") != isOutside ||
			strings.Contains(err.Error(), "pip install") == isOutside {
			t.Errorf("with %s: %v", variable, err)
		}
	}
}

func TestInterpreter_FallsBackToPath(t *testing.T) {
	t.Setenv(PythonEnv, "")
	t.Setenv("PATH", filepath.Dir(fakePython(t, "echo /on/path; echo")))
	if path, err := Find(t.Context(), "", "key", os.Environ()); err != nil || path != "/on/path" {
		t.Errorf("got %q, %v", path, err)
	}
}

func TestInterpreter_ChecksEachInterpreterOnce(t *testing.T) {
	python := fakePython(t, `echo "$0"; echo 3.12.1; echo dask`)
	beside := filepath.Dir(python)
	elsewhere := t.TempDir() // like a virtual environment
	other := filepath.Dir(fakePython(t, `echo "$0"; echo 3.12.1; echo dask`))
	err := errors.Join(
		os.Symlink(python, filepath.Join(beside, "python3")),
		os.Symlink(python, filepath.Join(elsewhere, "python")),
		os.Symlink(python, filepath.Join(other, "python3")),
	)
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv(PythonEnv, "")
	for path, want := range map[string]int{beside: 1, elsewhere + ":" + beside: 2, other: 2} {
		t.Setenv("PATH", path)
		_, err := Find(t.Context(), "", "key", os.Environ())
		missing, ok := errors.AsType[*MissingError](err)
		if !ok || len(missing.Reasons) != want || !strings.Contains(missing.Install, "python3 -m pip") {
			t.Errorf("with PATH=%s: got %v, want %d reasons and a command for python3", path, err, want)
		}
	}
}

func TestInterpreter_WrapperScriptEnvironment(t *testing.T) {
	wrapper := fakePython(t, `echo /bin/sh; echo 3.12.1; echo; echo; echo '{"A": "given", "MODULES": "it'"'"'s loaded", "PWD": "/"}'`)
	path, args, err := Plugin(t.Context(), wrapper, "key", []string{"A=given"}, t.TempDir(),
		"plugin.server", map[string]fs.FS{"plugin": fstest.MapFS{}})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(args[len(args)-1], []byte(`echo "$MODULES, $A"`), 0o600); err != nil { // stands in for the Python plugin
		t.Fatal(err)
	}

	plugin := exec.Command(path, args...)
	plugin.Env = []string{"A=now"}
	if out, err := plugin.CombinedOutput(); err != nil || string(out) != "it's loaded, now\n" {
		t.Errorf("got %q, %v", out, err)
	}
}

func TestInstall_OnlyPythonFiles(t *testing.T) {
	dir := t.TempDir()
	source := fstest.MapFS{"__init__.py": {}, "server.py": {Data: []byte("def main(): pass")}, "source.go": {}}
	script, err := Install(dir, "plugin.server", map[string]fs.FS{"plugin": source})
	if err != nil {
		t.Fatal(err)
	}

	text, err := os.ReadFile(script)
	if want := "from plugin.server import main\n\nif __name__ == \"__main__\":\n    main()\n"; err != nil ||
		string(text) != raiseFileLimit+want {
		t.Errorf("the script is %q, %v", text, err)
	}

	files, err := filepath.Glob(filepath.Join(dir, "plugin", "*"))
	if err != nil || len(files) != 2 {
		t.Errorf("installed %q, %v", files, err)
	}
}

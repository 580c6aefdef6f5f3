// Package interpreter starts plugins that are written in Python: it finds an interpreter that has the packages which they
// need, and writes their source to a directory.
package interpreter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/wire"
)

// PythonEnv is the environment variable with the name of the interpreter. It is used when the configuration names none.
const PythonEnv = "GDASK_PYTHON"

// checkedEnv has the path of an interpreter that needs no check, which would delay the start of each worker. The Python package
// names the one that runs it.
const checkedEnv = "GDASK_PYTHON_WORKER_CHECKED"

// checkTimeout is for one script, whose imports can take long on a busy machine.
const checkTimeout = 2 * time.Minute

// MissingError says that no interpreter with the necessary packages was found.
type MissingError struct {
	Reasons []string // for each interpreter that was checked, why it cannot be used
	Key     string   // of the configuration that names the interpreter
	Install string   // the command that installs what the first of them lacks; "" if that is not why it cannot be used
}

// Error implements error.
func (e *MissingError) Error() string {
	remedy := "install them there"
	if e.Install != "" {
		remedy = "install them: " + e.Install
	}
	return fmt.Sprintf("no Python with dask, distributed and grpcio (%s); %s, or set %s or %s to an interpreter that has what the clients have",
		strings.Join(e.Reasons, "; "), remedy, e.Key, PythonEnv)
}

// OldestPython is the oldest Python that can be used: releases of Dask from wire.OldestDask on need it.
const OldestPython = "3.10"

// checkScript prints the path of the interpreter, which may have been started by a
// wrapper script, its version, the packages that it does not have, the release of distributed, and its environment.
// Python 2 must be able to read it, too.
const checkScript = `
print(sys.executable)
print("%d.%d.%d" % sys.version_info[:3])
if sys.version_info >= (3, 8):
    import importlib.metadata as m, importlib.util as u
    missing = [name for name in ("dask", "distributed", "grpcio") if u.find_spec(name.replace("grpcio", "grpc")) is None]
    print(" ".join(missing))
    if not missing:
        import json, os
        print(m.version("distributed"))
        print(json.dumps(dict(os.environ)))`

// Find returns the path of the first interpreter that can be used, or a *MissingError. named is the path or name of the one that the
// user has chosen in the configuration, at key; "" is what GDASK_PYTHON names, or else python3 or python on PATH. env is its environment.
func Find(ctx context.Context, named, key string, env []string) (path string, err error) {
	i, err := find(ctx, named, key, env)
	return i.path, err
}

// found is an interpreter that can be used.
type found struct {
	path string
	set  map[string]string // variables that a wrapper script has set for it
}

func find(ctx context.Context, named, key string, env []string) (found, error) {
	candidates := []string{"python3", "python"}
	if named := cmp.Or(named, os.Getenv(PythonEnv)); named != "" {
		if slices.Contains(env, checkedEnv+"="+named) {
			return found{path: named}, nil
		}
		candidates = []string{named}
	}
	missing := &MissingError{Key: key}
	for _, c := range candidates {
		i, err := check(ctx, c, env)
		if err == nil {
			return i, nil
		}
		missing.Reasons = append(missing.Reasons, c+": "+err.Error())
		if lacking, ok := errors.AsType[*lackingError](err); ok && missing.Install == "" {
			missing.Install = lacking.python + " -m pip install " + strings.Join(lacking.packages, " ")
		}
	}
	return found{}, missing
}

// lackingError is that of an interpreter without some packages.
type lackingError struct {
	python   string
	packages []string
}

// Error implements error.
func (e *lackingError) Error() string {
	return e.python + " lacks " + strings.Join(e.packages, ", ")
}

// check returns what a command starts, or an error if that is too old or lacks packages.
func check(ctx context.Context, name string, env []string) (found, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	out, err := Output(ctx, name, env, checkScript)
	if err != nil {
		return found{}, err
	}
	lines := append(strings.Split(out, "\n"), "", "", "", "")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	executable, version, lacks, release := lines[0], lines[1], lines[2], lines[3]
	if isOlder(version) {
		return found{}, fmt.Errorf("%s is Python %s, and Dask needs %s or newer here", executable, version, OldestPython)
	}
	if lacks != "" {
		return found{}, &lackingError{executable, strings.Fields(lacks)}
	}
	return found{executable, changedVariables(env, lines[4])}, wire.CheckDaskRelease("Python ("+executable+")", release)
}

// isOlder reports whether a version of Python is older than OldestPython.
func isOlder(version string) bool {
	var major, minor, oldestMajor, oldestMinor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	_, _ = fmt.Sscanf(OldestPython, "%d.%d", &oldestMajor, &oldestMinor) // a constant
	return err == nil && (major < oldestMajor || major == oldestMajor && minor < oldestMinor)
}

// Marker is the line after which the output of a script begins, and before which it ends. Around that, the environment of an interpreter may
// print, such as one that loads modules.
const Marker = "gdask: the answer follows"

// prelude begins each script. Without it, files of the working directory would take the place of modules.
const prelude = `import sys
sys.path[:] = [p for p in sys.path if p]
print("\n` + Marker + `")
`

const end = "\nprint(\"\\n" + Marker + "\")\n"

// Output runs a short script with an interpreter and returns what it prints.
func Output(ctx context.Context, python string, env []string, script string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, python, append([]string{"-c", prelude + script + end}, args...)...)
	cmd.Env, cmd.WaitDelay = env, time.Second
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	before, answer, found := strings.Cut(string(out), Marker+"\n")
	answer, _, complete := strings.Cut(answer, "\n"+Marker)
	switch {
	case err != nil && complete: // what started the interpreter, or its last words, failed afterwards
	case err != nil && stderr.Len() > 0:
		return "", fmt.Errorf("%w: %s", err, problem(stderr.String()))
	case err != nil:
		return "", explainStart(python, err)
	case !found:
		return "", fmt.Errorf("it is not a Python interpreter: it printed %q in place of the output of a script", lastLine(before))
	}
	return answer, nil
}

// Ask runs a short script with the interpreter that [Find] finds, and returns what it prints.
func Ask(ctx context.Context, named, key string, env []string, script string, args ...string) (string, error) {
	i, err := find(ctx, named, key, env)
	if err != nil {
		return "", err
	}
	env = slices.Clip(env)
	for name, value := range i.set {
		env = append(env, name+"="+value)
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	out, err := Output(ctx, i.path, env, script, args...)
	if err != nil {
		return "", fmt.Errorf("%s: %w", i.path, err)
	}
	return out, nil
}

// problem returns why an interpreter has failed: the last line if that is an exception, else all that was printed, such as by a wrapper script
// that finds no interpreter.
func problem(stderr string) string {
	if strings.Contains(stderr, "Traceback (most recent call last)") || strings.Contains(stderr, "Error: ") {
		return lastLine(stderr)
	}
	const most = 500
	text := strings.Join(strings.Fields(stderr), " ")
	return text[:min(len(text), most)]
}

func lastLine(s string) string {
	s = strings.TrimSpace(s)
	return s[strings.LastIndexByte(s, '\n')+1:]
}

// explainStart says why an interpreter did not start. Its name is in MissingError already.
func explainStart(python string, err error) error {
	if e, ok := errors.AsType[*exec.Error](err); ok {
		err = e.Err
	}
	path, lookup := exec.LookPath(python)
	if lookup != nil {
		path = python
	}
	if _, exists := os.Lstat(path); exists != nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if target, link := os.Readlink(path); link == nil {
		return fmt.Errorf("it is a link to %s, which is gone; make its virtual environment anew", target)
	}
	return fmt.Errorf("what its first line names is gone; make its environment anew")
}

// Package interpreter starts plugins written in Python. It finds an interpreter with the
// required packages and writes the plugin's source to a directory.
package interpreter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/helper/textutil"
	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	"github.com/gdask/gdask/sdk/wire"
)

// PythonEnv is the environment variable that selects the interpreter if the configuration
// does not.
const PythonEnv = "GDASK_PYTHON"

// WorkerKey is the configuration key that selects the interpreter for all worker classes.
const WorkerKey = "plugins.worker.python.cmd"

// checkedEnv holds the path of an interpreter that is known to work, to skip a check that
// would delay every worker's startup. The Python package sets it to its own interpreter.
const checkedEnv = "GDASK_PYTHON_WORKER_CHECKED"

// checkTimeout is the timeout for one script. Imports can be slow on a busy machine.
const checkTimeout = 2 * time.Minute

// MissingError indicates that no interpreter with the required packages was found.
type MissingError struct {
	Reasons []string // why each candidate interpreter was rejected
	Key     string   // configuration key that selects the interpreter
	Install string   // command to install the first candidate's missing packages, if applicable

	outside bool // no interpreter was selected, and no environment is active, so installing is not the likely fix
}

// Error implements error.
func (e *MissingError) Error() string {
	found := "no Python interpreter with dask, distributed and grpcio found (" + strings.Join(e.Reasons, "; ") + ")"
	choose := fmt.Sprintf("or set %s or %s to an interpreter with the same packages as the clients", e.Key, PythonEnv)
	switch {
	case e.outside:
		return "gdask was started outside a virtual environment; " + found +
			"; activate the clients' environment, and start gdask again; " + choose
	case e.Install != "":
		return found + "; install the packages with: " + e.Install + "; " + choose
	}
	return found + "; install the packages; " + choose
}

// OldestPython is the minimum supported Python version, as required by Dask releases
// since wire.OldestDask.
const OldestPython = "3.10"

// checkScript prints the interpreter's real path (it may be started by a wrapper script),
// its version, any missing packages, the version of distributed, and its environment. It
// must also parse under Python 2.
const checkScript = `
print(sys.executable)
print("%d.%d.%d" % sys.version_info[:3])
if sys.version_info >= (3, 8):
    import importlib.util as u
    missing = [name for name in ("dask", "distributed", "grpcio") if u.find_spec(name.replace("grpcio", "grpc")) is None]
    print(" ".join(missing))
    if "dask" not in missing and "distributed" not in missing:
        import importlib.metadata as m, json, os
        print(m.version("distributed"))
        print(json.dumps(dict(os.environ)))`

// Find returns the path of the first usable interpreter, or a *MissingError. configured is the
// path or name set under key. If it is empty, Find uses GDASK_PYTHON, or else
// python3 or python from PATH, or else the virtual environment that gdask is installed in.
// env is the interpreter's environment.
func Find(ctx context.Context, configured, key string, env []string) (path string, err error) {
	python, err := find(ctx, configured, key, env, true)
	return python.path, err
}

// found is a usable interpreter.
type found struct {
	path string
	set  map[string]string // environment variables set by a wrapper script
}

// find prefers an interpreter with all packages, so that the processes of a cluster use the same
// one. Unless needsGRPC is set, it otherwise accepts one that lacks only grpcio.
func find(ctx context.Context, configured, key string, env []string, needsGRPC bool) (found, error) {
	if overrides := overridesIn(env); overrides != nil {
		python, err := find(ctx, configured, key, process.WithOverrides(env, overrides), needsGRPC)
		maps.Copy(overrides, python.set)
		return found{path: python.path, set: overrides}, err
	}

	candidates := append([]string{"python3", "python"}, ownEnvironment(env)...)
	selected := cmp.Or(configured, lookup(env, PythonEnv), os.Getenv(PythonEnv))
	if selected != "" {
		if slices.Contains(env, checkedEnv+"="+selected) {
			return found{path: selected}, nil
		}
		candidates = []string{selected}
	}

	missing := &MissingError{Key: key, outside: selected == "" && !hasActiveEnvironment(env)}
	var withoutGRPC found
	var lacked string // the last interpreter that was missing packages
	for _, candidate := range candidates {
		if isAlias(candidate, lacked) {
			continue
		}

		python, err := check(ctx, candidate, env)
		if err == nil {
			return python, nil
		}
		if withoutGRPC.path == "" {
			withoutGRPC = python
		}

		missing.Reasons = append(missing.Reasons, candidate+": "+err.Error())
		if lacking, ok := errors.AsType[*lackingError](err); ok {
			lacked = lacking.python
			missing.Install = cmp.Or(missing.Install, lacking.installCommand())
		}
	}

	if withoutGRPC.path != "" && !needsGRPC {
		return withoutGRPC, nil
	}
	return found{}, missing
}

// hasActiveEnvironment does not count conda's base environment, which many shells activate by themselves.
func hasActiveEnvironment(env []string) bool {
	return lookup(env, "VIRTUAL_ENV") != "" || cmp.Or(lookup(env, "CONDA_DEFAULT_ENV"), "base") != "base"
}

// isAlias reports whether a command is another name for an interpreter, as python usually is for python3.
// It must be in the same directory, because a link elsewhere may belong to a virtual environment.
func isAlias(command, python string) bool {
	path, err := exec.LookPath(command)
	if err != nil || filepath.Dir(path) != filepath.Dir(python) {
		return false
	}

	a, errA := os.Stat(path)
	b, errB := os.Stat(python)
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// ownEnvironment returns the interpreter of the virtual environment that gdask is installed in, if there is one.
func ownEnvironment(env []string) []string {
	if python := cmp.Or(lookup(env, FallbackEnv), Fallback()); python != "" {
		return []string{python}
	}
	return nil
}

// FallbackEnv passes the result of [Fallback] to a plugin, which is installed elsewhere.
const FallbackEnv = "GDASK_PYTHON_WORKER_FALLBACK"

// Fallback returns the interpreter of the virtual environment that contains this executable, or "".
func Fallback() string {
	exe, err := os.Executable()
	if err != nil {
		return ""
	}
	if _, err := os.Stat(filepath.Join(exe, "..", "..", "pyvenv.cfg")); err != nil {
		return ""
	}
	return filepath.Join(filepath.Dir(exe), "python")
}

// lackingError indicates that an interpreter is missing required packages.
type lackingError struct {
	python   string
	packages []string
}

// Error implements error.
func (e *lackingError) Error() string {
	return e.python + " is missing " + strings.Join(e.packages, ", ")
}

// installCommand returns the command that installs the packages, with a tested Dask release.
func (e *lackingError) installCommand() string {
	words := []string{e.python, "-m", "pip", "install"}
	for _, name := range e.packages {
		if name == "dask" || name == "distributed" {
			name += "<=" + gdaskcompat.NewestRelease()
		}
		words = append(words, name)
	}
	return shellquote.Join(words)
}

// check returns the interpreter that the named command starts, or an error if it is too
// old or is missing packages. If it lacks only grpcio, check returns both.
func check(ctx context.Context, name string, env []string) (found, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	out, err := Output(ctx, name, env, checkScript)
	if err != nil {
		return found{}, err
	}

	// The script prints fewer than five lines for an unusable interpreter, so pad its output.
	lines := append(strings.Split(out, "\n"), "", "", "", "")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}

	executable := lines[0]
	version := lines[1]
	missing := lines[2]
	release := lines[3]
	environment := lines[4]

	if isOlder(version) {
		return found{}, fmt.Errorf("%s is Python %s, but Dask requires %s or newer", executable, version, OldestPython)
	}
	lacking := &lackingError{python: executable, packages: strings.Fields(missing)}
	if missing != "" && missing != "grpcio" {
		return found{}, lacking
	}
	if err := wire.CheckDaskRelease("Python ("+executable+")", release); err != nil {
		return found{}, err
	}

	python := found{path: executable, set: changedVariables(env, environment)}
	if missing != "" {
		return python, lacking
	}
	return python, nil
}

// isOlder reports whether a Python version is older than OldestPython.
func isOlder(version string) bool {
	var major, minor, oldestMajor, oldestMinor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	_, _ = fmt.Sscanf(OldestPython, "%d.%d", &oldestMajor, &oldestMinor) // cannot fail for a constant
	return err == nil && (major < oldestMajor || (major == oldestMajor && minor < oldestMinor))
}

// Marker is the line printed before and after a script's output, to separate it from
// anything printed by the interpreter's environment, such as a module loader.
const Marker = "gdask: the answer follows"

// prelude is prepended to each script. It prevents files in the working directory from
// shadowing modules.
const prelude = `import sys
sys.path[:] = [p for p in sys.path if p]
print("\n` + Marker + `")
`

const end = "\nprint(\"\\n" + Marker + "\")\n"

// Output runs a short script with the given interpreter and returns its output.
func Output(ctx context.Context, python string, env []string, script string, args ...string) (string, error) {
	return outputIn(ctx, "", python, env, script, args)
}

func outputIn(ctx context.Context, dir, python string, env []string, script string, args []string) (string, error) {
	args = append([]string{"-c", prelude + script + end}, args...)
	cmd := exec.CommandContext(ctx, python, args...)
	cmd.Dir = dir
	cmd.Env = env
	cmd.WaitDelay = time.Second
	var stderr strings.Builder
	cmd.Stderr = &stderr

	out, err := cmd.Output()

	before, output, started := strings.Cut(string(out), Marker+"\n")
	output, _, complete := strings.Cut(output, "\n"+Marker)
	switch {
	case err != nil && complete: // the script completed; the wrapper or interpreter shutdown failed later
	case err != nil && stderr.Len() > 0:
		return "", fmt.Errorf("%w: %s", err, problem(stderr.String()))
	case err != nil:
		return "", explainStart(python, err)
	case !started:
		return "", fmt.Errorf("not a Python interpreter: it printed %q instead of the script's output", lastLine(before))
	}

	return output, nil
}

// Ask runs a short script with the interpreter chosen by [Find] and returns its output. It
// does not require grpcio.
func Ask(ctx context.Context, configured, key string, env []string, script string, args ...string) (string, error) {
	return AskIn(ctx, "", configured, key, env, script, args...)
}

// AskIn is like [Ask], but runs the script in dir, unless that is empty.
func AskIn(ctx context.Context, dir, configured, key string, env []string, script string, args ...string) (string, error) {
	python, err := find(ctx, configured, key, env, false)
	if err != nil {
		return "", err
	}

	env = slices.Clip(env)
	for name, value := range python.set {
		env = append(env, name+"="+value)
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	out, err := outputIn(ctx, dir, python.path, env, useProgramPath+script, args)
	if err != nil {
		return "", fmt.Errorf("%s: %w", python.path, err)
	}
	return out, nil
}

// problem extracts the cause of a failure from stderr. For an exception this is the last
// line. Otherwise it is the whole output, such as a wrapper script's report that it found
// no interpreter.
func problem(stderr string) string {
	const maxLength = 2000
	if strings.Contains(stderr, "Traceback (most recent call last)") || strings.Contains(stderr, "Error: ") {
		return textutil.Shorten(lastLine(stderr), maxLength)
	}
	return textutil.Shorten(strings.Join(strings.Fields(stderr), " "), maxLength)
}

func lastLine(s string) string {
	s = strings.TrimSpace(s)
	return s[strings.LastIndexByte(s, '\n')+1:]
}

// explainStart explains why an interpreter failed to start. It omits the name, which
// MissingError already includes.
func explainStart(python string, err error) error {
	if e, ok := errors.AsType[*exec.Error](err); ok {
		err = e.Err
	}

	path, lookupErr := exec.LookPath(python)
	if lookupErr != nil {
		path = python
	}

	if _, statErr := os.Lstat(path); statErr != nil || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if target, linkErr := os.Readlink(path); linkErr == nil {
		return fmt.Errorf("symlink target %s does not exist; recreate the virtual environment", target)
	}
	return fmt.Errorf("the interpreter in its #! line does not exist; recreate its environment")
}

package main

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// describeInterpreter prints what gdask/_clusters/programinfo.py would report, unless workers could not use
// the interpreter. Its argument is the program's own entry in sys.path, or "".
const describeInterpreter = `import importlib.util, json, os, subprocess
if all(map(importlib.util.find_spec, ("dask", "distributed", "grpc"))):
    first = [sys.argv[1]] if sys.argv[1] and not getattr(sys.flags, "safe_path", False) else []
    print(json.dumps({
        "command": [sys.executable, *subprocess._args_from_interpreter_flags()],
        "path": first + sys.path,
        "startup": {n: os.environ[n] for n in ("PYTHONHOME", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH") if n in os.environ},
    }))`

// pythonName matches the file names of interpreters.
var pythonName = lazyregexp.New(`^python[0-9.]*t?(\.exe)?$`)

// expectedPython returns the Python that the program's command line starts, or nil if it does not
// show one with Dask. It runs only the interpreter, never a wrapper, which may have side effects.
func (r *programRun) expectedPython(ctx context.Context) *interpreter.Program {
	words := r.args
	if line := shebang(r.path); len(line) > 0 {
		if python, _ := splitPython(line); python != "" {
			words = slices.Concat(line, []string{r.path})
		}
	}

	python, args := splitPython(words)
	if python == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	out, err := interpreter.Output(ctx, python, r.app.environ, describeInterpreter, programDirectory(args))
	program := new(interpreter.Program)
	if err != nil || json.Unmarshal([]byte(out), program) != nil {
		return nil
	}
	return program
}

// shebang returns the words of a script's #! line.
func shebang(path string) []string {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()

	const maxLength = 1024
	head, _ := io.ReadAll(io.LimitReader(f, maxLength))
	line, _, _ := strings.Cut(string(head), "\n")
	if line, ok := strings.CutPrefix(line, "#!"); ok {
		return strings.Fields(line)
	}
	return nil
}

// splitPython returns the interpreter in a command line, or "", and its arguments.
func splitPython(words []string) (python string, args []string) {
	for i, word := range words {
		if pythonName().MatchString(filepath.Base(word)) {
			return word, words[i+1:]
		}
		if filepath.Base(word) != "uv" || i+1 == len(words) || words[i+1] != "run" {
			continue
		}

		args = words[i+2:]
		if named, rest := splitPython(args); named != "" {
			args = rest
		}
		return projectPython(), args
	}
	return "", nil
}

// projectPython returns the interpreter of the nearest .venv directory, where uv installs a project, or "".
func projectPython() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		python := filepath.Join(dir, ".venv", "bin", "python")
		if _, err := os.Stat(python); err == nil {
			return python
		}
	}
	return ""
}

// programDirectory returns the directory that Python puts first in sys.path for these arguments, or "".
func programDirectory(args []string) string {
	working, _ := os.Getwd()
	working, _ = filepath.EvalSymlinks(working)

	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-I" || arg == "-P":
			return ""
		case arg == "-W" || arg == "-X":
			i++ // its value
		case arg == "-m" && i+2 < len(args) && args[i+1] == "gdask":
			i++ // it runs its arguments as Python would
		case arg == "-" || strings.HasPrefix(arg, "-m") || strings.HasPrefix(arg, "-c"):
			return working
		case !strings.HasPrefix(arg, "-"):
			return scriptDirectory(arg)
		}
	}
	return working
}

func scriptDirectory(script string) string {
	script, _ = filepath.Abs(script)
	script, err := filepath.EvalSymlinks(script)
	if err != nil {
		return ""
	}

	if info, err := os.Stat(script); err == nil && info.IsDir() {
		return script
	}
	return filepath.Dir(script)
}

package interpreter

import (
	"encoding/json"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
)

// programEnv holds the description of a program; see sdk/python/CONTRACT.md.
const programEnv = "GDASK_PYTHON_WORKER_PROGRAM"

// useProgramPath gives a script the module path that the described program's workers have.
const useProgramPath = `import json, os
described = json.loads(os.environ.get("` + programEnv + `") or "{}").get("path", [])
sys.path[:] = [p for p in sys.path if p not in described] + described
`

// Program is the Python of a program on this machine.
type Program struct {
	Command []string          `json:"command"` // the interpreter's path and its flags
	Path    []string          `json:"path"`    // sys.path, without relative directories
	Startup map[string]string `json:"startup"` // variables without which the interpreter may not start
}

// Variables returns env, changed so that Python processes start like the program. If env selects
// another interpreter, that one gets only the directories of the program's own modules. A nil
// Program changes nothing.
func (p *Program) Variables(env []string) []string {
	if p == nil {
		return env
	}

	if p.IsOverruled(env) {
		path := p.ownDirectories()
		if inherited := lookup(env, "PYTHONPATH"); inherited != "" {
			path = append(path, inherited)
		}
		return process.WithOverrides(env, map[string]string{"PYTHONPATH": strings.Join(path, string(os.PathListSeparator))})
	}

	// Encoding cannot fail for these types.
	command, _ := json.Marshal(p.Command)
	description, _ := json.Marshal(map[string]any{
		"files":  struct{}{},
		"path":   p.Path,
		"main":   nil,
		"config": []string{},
	})

	return process.WithOverrides(p.Interpreter(env), map[string]string{
		commandEnv: string(command),
		programEnv: string(description),
	})
}

// Interpreter is like Variables, but selects only the interpreter.
func (p *Program) Interpreter(env []string) []string {
	if p == nil || p.IsOverruled(env) {
		return env
	}
	return process.WithOverrides(process.WithOverrides(env, p.Startup), map[string]string{PythonEnv: p.Command[0]})
}

// IsOverruled reports whether env selects another interpreter than the program's.
func (p *Program) IsOverruled(env []string) bool {
	selected := lookup(env, PythonEnv)
	return selected != "" && selected != p.Command[0]
}

// ownDirectories returns the entries of the path that another interpreter can use.
func (p *Program) ownDirectories() []string {
	return slices.DeleteFunc(slices.Clone(p.Path), libraryDirectory().MatchString)
}

// libraryDirectory matches the entries of sys.path that belong to one interpreter.
var libraryDirectory = lazyregexp.New(`[/\\](python3[0-9.t]*(\.zip)?|lib-dynload|site-packages|dist-packages)$`)

// Changes returns the variables that choose changes in env. A removed one is empty, which means the
// same to Python, so that the process does not inherit it from elsewhere.
func Changes(env []string, choose func(env []string) []string) map[string]string {
	chosen := choose(env)
	changes := map[string]string{}
	for _, entry := range slices.Concat(env, chosen) {
		name, _, _ := strings.Cut(entry, "=")
		if value := lookup(chosen, name); value != lookup(env, name) {
			changes[name] = value
		}
	}
	return changes
}

// overridesEnv holds environment variables as a JSON object; see [WithOverrides].
const overridesEnv = "GDASK_PYTHON_WORKER_OVERRIDES"

// WithOverrides returns an env for which the command from [Plugin] sets the variables itself. It is
// for callers that cannot replace the variables that the Python process inherits.
func WithOverrides(env []string, variables map[string]string) []string {
	if len(variables) == 0 {
		return env
	}

	text, _ := json.Marshal(variables) // cannot fail for strings
	return process.WithOverrides(env, map[string]string{overridesEnv: string(text)})
}

// overridesIn returns the variables in overridesEnv, and one that hides it from the Python process.
func overridesIn(env []string) map[string]string {
	var overrides map[string]string
	if err := json.Unmarshal([]byte(lookup(env, overridesEnv)), &overrides); err != nil || len(overrides) == 0 {
		return nil
	}

	overrides[overridesEnv] = ""
	return overrides
}

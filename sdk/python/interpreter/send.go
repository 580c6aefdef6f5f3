package interpreter

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/process"
	gdaskclient "github.com/gdask/gdask/sdk/python/gdask"
)

// SpecEnv names a file with the spec of what a cluster sends to its workers. A Python program sets it
// for the cluster that it starts, because only the program knows its script and sys.path.
const SpecEnv = "GDASK_PYTHON_WORKER_SPEC"

// describeScript runs `python -m gdask.environment` from the directory in its first argument, which
// must not count as the project's code. Warnings precede the spec.
const describeScript = `import contextlib
sys.path.insert(0, sys.argv.pop(1))
from gdask import environment
del sys.path[0]
with contextlib.redirect_stderr(sys.stdout):
    environment.main()`

// Describe returns the JSON spec of what to send of the Python that env selects, and warnings for the
// user. The project is the program's, or if that is nil, the one in the working directory. The
// package gdask need not be installed.
func Describe(ctx context.Context, send string, program *Program, env []string) (spec []byte, warnings []string, err error) {
	dir, err := os.MkdirTemp("", "gdask-describe-")
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	if err := installPackage(filepath.Join(dir, gdaskclient.Name), gdaskclient.Source, nil); err != nil {
		return nil, nil, err
	}

	args := []string{dir, "--spec", "--send=" + send}
	if program != nil && len(program.ownDirectories()) > 0 {
		args = append(args, program.ownDirectories()[0])
	}

	out, err := Ask(ctx, "", WorkerKey, program.Variables(env), describeScript, args...)
	if err != nil {
		return nil, nil, err
	}

	lines := strings.Split(strings.TrimSpace(out), "\n")
	return []byte(lines[len(lines)-1]), lines[:len(lines)-1], nil
}

// BaseEnv holds the ID of the environment that is a worker's own Python, if its cluster sent one.
const BaseEnv = "GDASK_PYTHON_WORKER_BASE"

// AsOwn returns env, changed so that a worker and its nanny take the environment for their own Python.
func (e *Environment) AsOwn(env []string) []string {
	env = e.Variables(env)

	path := slices.Clone(e.Path)
	if !e.Isolated { // for the Python processes that gdask_tasks does not set up, such as Dask's workers
		path = slices.Insert(path, 0, filepath.Join(e.settings.Root, codeSiteDir))
	}
	if inherited := lookup(env, "PYTHONPATH"); inherited != "" {
		path = append(path, inherited)
	}

	commands := filepath.Join(e.settings.Root, codeBinDir) + string(os.PathListSeparator) + cmp.Or(lookup(env, "PATH"), defaultPath)

	return process.WithOverrides(env, map[string]string{
		PythonEnv:       cmp.Or(e.Python, lookup(env, PythonEnv)),
		BaseEnv:         e.id,
		baseSettingsEnv: lookup(env, settingsEnv),
		settingsEnv:     "",
		codeEnv:         strings.Join(e.Path, string(os.PathListSeparator)),
		classPathEnv:    strings.Join(e.classDirectories(), string(os.PathListSeparator)),
		"PATH":          commands,
		"PYTHONPATH":    strings.Join(path, string(os.PathListSeparator)),
		commandEnv:      "", // flags such as -I would hide the code
		SpecEnv:         "", // clusters that tasks start must not send it
	})
}

// classPathEnv lists the directories in which worker classes are searched last.
const classPathEnv = "GDASK_PYTHON_WORKER_CLASS_PATH"

// classDirectories returns the directories of the worker classes from outside the project, each followed by its copy in the
// environment. The copy of DIR is worker-classes/DIR/@. It serves a host that lacks DIR, and findclass.py takes the sources from it.
func (e *Environment) classDirectories() (found []string) {
	root := filepath.Join(e.settings.Root, "worker-classes")
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Base(path) != "@" {
			return err // most environments have none
		}
		found = append(found, strings.TrimPrefix(filepath.Dir(path), root), path)
		return fs.SkipDir
	})
	return found
}

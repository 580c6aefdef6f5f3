package interpreter

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/sdk/helper/shellquote"
	"github.com/gdask/gdask/sdk/program/environment"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
)

const (
	// codeEnv lists the sent code's directories, for the interpreters that tasks start.
	codeEnv = "GDASK_PYTHON_WORKER_CODE"

	// librariesEnv holds what the launcher put in front of LD_LIBRARY_PATH.
	librariesEnv = "GDASK_PYTHON_WORKER_LIBRARIES"

	// venvsDir is the directory among the packages that has a virtual environment for each interpreter.
	venvsDir = ".venvs"
)

// startupModule is imported by a .pth or .start file whenever an interpreter starts with the sent packages.
// Its arguments are the site directories, and the order of sys.path.
const startupModule = `"""Written by gdask to give this interpreter the client's sys.path."""

import os
import site
import sys

# The loader has read the variable. Commands that this process starts must use the host's libraries.
if libraries := os.environ.pop("` + librariesEnv + `", ""):
    if rest := os.environ.pop("LD_LIBRARY_PATH", "").removeprefix(libraries).removeprefix(":"):
        os.environ["LD_LIBRARY_PATH"] = rest
    sys.executable = sys._base_executable = os.path.join(sys.prefix, "bin", "python")

for name in %s:
    if os.path.join(sys.prefix, name) not in sys.path:
        site.addsitedir(os.path.join(sys.prefix, name))

path = [os.path.join(sys.prefix, name) for name in %s]
sys.path[:] = [entry for entry in sys.path if entry not in path] + path

import _gdask_sentcode

_gdask_sentcode.install()


def entry_point() -> None:
    """Do nothing. A .start file must name a function, but the import has done the work, and only once."""
`

// mainSite returns the site directory that every interpreter finds in a virtual environment.
func (c *clientPython) mainSite() string {
	return "lib/" + c.Name + "/site-packages"
}

// unpackOptions completes the sent packages with the startup module and conda's new prefix.
func (c *clientPython) unpackOptions() environment.UnpackOptions {
	module := fmt.Sprintf(startupModule, pythonList(c.Sites), pythonList(c.Path))

	finish := func(dir, final string) error {
		if c.Conda != nil {
			if err := c.Conda.relocate(dir, final); err != nil {
				return err
			}
		}

		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		defer func() { _ = root.Close() }()

		// Other packages' startup code may need the client's sys.path, so the module must run first. Python runs the
		// imports of .pth files in alphabetical order, and then the .start files. A .start file with the same name as
		// the .pth file would disable its import, and so delay the module.
		return errors.Join(
			root.MkdirAll(c.mainSite(), 0o755),
			replaceFile(root, c.mainSite()+"/_gdask_startup.py", []byte(module), 0o444),
			replaceFile(root, c.mainSite()+"/_gdask_sentcode.py", []byte(gdasktasks.SentCode), 0o444),
			replaceFile(root, c.mainSite()+"/00-gdask.pth", []byte("import _gdask_startup\n"), 0o444),
			replaceFile(root, c.mainSite()+"/00-gdask-entry.start", []byte("_gdask_startup:entry_point\n"), 0o444),
		)
	}

	variant := fmt.Sprintf("%s %v %s %s %s", c.Name, c.Conda, module, scriptText, gdasktasks.SentCode)
	return environment.UnpackOptions{Finish: finish, Variant: variant}
}

func pythonList(items []string) []byte {
	text, _ := json.Marshal(append([]string{}, items...)) // cannot fail for strings
	return text
}

// replaceFile writes a new file, since an existing one is a hard link that other environments share.
func replaceFile(root *os.Root, name string, content []byte, mode fs.FileMode) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return root.WriteFile(name, content, mode)
}

// venv is a virtual environment that joins sent packages to an interpreter. The packages cannot
// be one themselves, because the workers that share them may have different interpreters.
type venv struct {
	packages    string   // the unpacked directory
	name        string   // such as python3.11
	path        []string // the entries of sys.path, relative to packages
	interpreter string
	libraries   string // the directory of the interpreter's shared libraries, if they were sent
}

// create returns the virtual environment's directory, which is evicted with the packages.
func (v venv) create() (string, error) {
	parent := filepath.Join(v.packages, venvsDir)
	final := filepath.Join(parent, fmt.Sprintf("%.6x", sha256.Sum256([]byte(v.interpreter))))
	if exists(final) {
		return final, nil
	}

	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(parent, "new-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	if err := v.write(dir, final); err != nil {
		return "", err
	}

	// Another worker may have been faster.
	if err := os.Rename(dir, final); err != nil && !exists(final) {
		return "", err
	}
	return final, nil
}

func (v venv) write(dir, final string) error {
	bin := filepath.Join(dir, "bin")
	config := "home = " + filepath.Dir(v.interpreter) + "\ninclude-system-site-packages = false\n"

	err := errors.Join(
		os.Mkdir(bin, 0o755),
		os.WriteFile(filepath.Join(dir, "pyvenv.cfg"), []byte(config), 0o644),
		v.writePython(bin, filepath.Join(final, "bin")),
		os.Symlink("python", filepath.Join(bin, "python3")),
		os.Symlink("python", filepath.Join(bin, v.name)),
	)
	if err != nil {
		return err
	}

	// Packages look for their executables and data under sys.prefix.
	return errors.Join(
		linkEntries(v.packages, dir),
		linkEntries(filepath.Join(v.packages, "bin"), bin),
		writeScripts(v.packages, v.path, bin, `"${0%/*}/python"`),
	)
}

// writePython creates bin/python. For a sent interpreter, it is a script that sets the library path.
func (v venv) writePython(bin, finalBin string) error {
	if v.libraries == "" {
		return os.Symlink(v.interpreter, filepath.Join(bin, "python"))
	}

	// Python looks for pyvenv.cfg above the path that started it.
	if err := os.Symlink(v.interpreter, filepath.Join(bin, "python-sent")); err != nil {
		return err
	}

	script := strings.Join([]string{
		"#!/bin/sh",
		"export " + librariesEnv + "=" + shellquote.Quote(v.libraries),
		`export LD_LIBRARY_PATH="$` + librariesEnv + `${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"`,
		"exec " + shellquote.Quote(filepath.Join(finalBin, "python-sent")) + ` "$@"`,
	}, "\n")
	return os.WriteFile(filepath.Join(bin, "python"), []byte(script+"\n"), 0o755)
}

// linkEntries creates a symlink in one directory to each entry of another, unless the name is taken.
func linkEntries(from, to string) error {
	entries, err := os.ReadDir(from)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for _, entry := range entries {
		if entry.Name() == venvsDir {
			continue
		}

		err := os.Symlink(filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name()))
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

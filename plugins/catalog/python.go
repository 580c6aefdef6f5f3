package catalog

import (
	"encoding/json"
	"strings"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
)

// PythonClass describes a worker class that is written in Python.
type PythonClass struct {
	Target  string // dotted name, or the value of the entry point
	Version string
	File    string          // the module that defines it, if known
	Schema  json.RawMessage // JSON schema of its configuration, if known

	// Modules maps the project modules that the class imports, including its own, to their files.
	Modules map[string]string

	// Dask is the import path of a subclass of Dask's worker. It is "" for a subclass of
	// gdask.WorkerClass.
	Dask string

	// Directory is the working directory, if Dask needs it to import the class.
	Directory string

	// ModuleDir is the entry of the settings' ModuleDirs that has the class, if no other place does.
	ModuleDir string
}

// DottedPattern matches the import paths of Python classes, such as package.Class.
const DottedPattern = `[A-Za-z_]\w*(\.[A-Za-z_]\w*)+`

var dotted = lazyregexp.New("^" + DottedPattern + "$")

// IsDotted reports whether name has the form of a Python class's import path.
func IsDotted(name string) bool { return strings.Contains(name, ".") && dotted().MatchString(name) }

// NotInPythonError indicates that no Python package provides a name.
type NotInPythonError struct {
	Names    []string // the names that packages do provide
	Searched string   // where the name was looked up
}

// Error implements error.
func (e *NotInPythonError) Error() string { return e.Searched }

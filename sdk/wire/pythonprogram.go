package wire

import (
	"cmp"
	"strings"
)

// A PythonProgram says which Python process can run a client's functions. Its string form is the
// Program of a Python task. The zero value means the worker's own Python, of any version.
type PythonProgram struct {
	Version     string // major and minor version, such as "3.13"
	Environment string // ID of the environment that the client sent; empty for the worker's own
}

// OwnEnvironment is the binding of a worker that uses its own Python and packages.
const OwnEnvironment = "own"

const pythonProgramPrefix = "python:"

// ParsePythonProgram parses "python:VERSION" or "python:VERSION:ENVIRONMENT". For any other
// string, such as the ID of an executable, it returns the zero value and false.
func ParsePythonProgram(program string) (p PythonProgram, ok bool) {
	rest, ok := strings.CutPrefix(program, pythonProgramPrefix)
	if !ok {
		return PythonProgram{}, false
	}

	p.Version, p.Environment, _ = strings.Cut(rest, ":")
	return p, true
}

// String returns the form that ParsePythonProgram reads, or "" for the zero value.
func (p PythonProgram) String() string {
	switch {
	case p.Environment != "":
		return pythonProgramPrefix + p.Version + ":" + p.Environment
	case p.Version != "":
		return pythonProgramPrefix + p.Version
	}
	return ""
}

// Binding returns the environment that a worker must be bound to: an ID or OwnEnvironment.
func (p PythonProgram) Binding() string { return cmp.Or(p.Environment, OwnEnvironment) }

package config

import (
	"fmt"
	"strings"
)

// source is a type of configuration source.
type source int

const (
	fromDefault source = iota
	fromFile
	fromVariable
	fromFlag
)

// origin identifies where a key's value comes from. The zero value means the default.
type origin struct {
	source   source
	name     string // file, variable or flag name
	line     int    // line number in a file
	fromDask bool   // whether it is Dask's configuration
}

// String formats the origin for the comments in [Loaded.Print].
func (o origin) String() string {
	switch {
	case o.source == fromDefault:
		return "default"
	case o.line > 0:
		return fmt.Sprintf("%s:%d", o.name, o.line)
	}
	return o.name
}

// newError returns an error at this origin's file and line. For variables and flags, text
// already includes the name.
func (o origin) newError(text string) *Error {
	if o.source == fromFile {
		return &Error{File: o.name, Line: o.line, text: text}
	}
	return &Error{text: text}
}

// nameOf returns the name that key has in this kind of source.
func (o origin) nameOf(key string, flags map[string]string) string {
	switch {
	case o.source == fromVariable:
		return variableName(key)
	case o.source == fromFlag && flags[key] != "":
		return "--" + flags[key]
	}
	return key
}

// variableName returns the environment variable that sets key.
func variableName(key string) string {
	name := strings.ReplaceAll(key, ".", "__")
	name = strings.ReplaceAll(name, "-", "_")
	return "GDASK_" + strings.ToUpper(name)
}

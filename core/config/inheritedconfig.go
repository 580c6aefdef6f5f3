package config

import (
	"encoding/base64"
	"slices"
	"strings"
)

// inheritedVariable is the environment variable in which a Dask program passes its
// configuration, including dask.config.set changes, to its child processes.
const inheritedVariable = "DASK_INTERNAL_INHERIT_CONFIG"

// inheritedName is the file name shown in errors in the inherited configuration.
const inheritedName = "dask.config"

// mergeInherited reads the configuration inherited from the parent program.
func (l *loader) mergeInherited(environ []string) {
	i := slices.IndexFunc(environ, func(e string) bool { return strings.HasPrefix(e, inheritedVariable+"=") })
	if i < 0 {
		return
	}
	text, err := base64.URLEncoding.DecodeString(strings.TrimPrefix(environ[i], inheritedVariable+"="))
	var d *document
	if err == nil {
		d, err = parseDocument(inheritedName+".json", text, true)
	}
	if err != nil {
		l.unused = append(l.unused, &Mistake{File: inheritedVariable, text: "not a valid serialized Dask configuration", err: err})
		return
	}
	l.merge(&layer{source: fromFile, file: inheritedName, ofDask: true}, onlyDistributed(d.values))
}

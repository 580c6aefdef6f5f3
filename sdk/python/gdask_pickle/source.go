// Package gdaskpickle embeds the source of the Python package gdask_pickle, with which the
// graph reader and the Python client pickle tasks.
package gdaskpickle

import "embed"

// Name is the name of the Python package.
const Name = "gdask_pickle"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

// Package gdasktoken embeds the source of the Python package gdask_token, which adds
// token authentication to Dask clients and workers.
package gdasktoken

import "embed"

// Name is the name of the Python package.
const Name = "gdask_token"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

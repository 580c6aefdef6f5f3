// Package gdaskcompat embeds the source of the Python package gdask_compat, which checks
// that the installed Dask has the private names that gdask relies on.
package gdaskcompat

import "embed"

// Name is the name of the Python package.
const Name = "gdask_compat"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

// Table and Checks are the package's modules, for processes that receive them as text.
var (
	//go:embed table.py
	Table string

	//go:embed __init__.py
	Checks string
)

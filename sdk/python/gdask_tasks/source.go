// Package gdasktasks embeds the source of the Python package gdask_tasks, which runs
// tasks from Dask clients on behalf of Go workers.
package gdasktasks

import "embed"

// Name is the name of the Python package.
const Name = "gdask_tasks"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

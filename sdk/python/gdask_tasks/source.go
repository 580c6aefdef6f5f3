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

// FindClass is the source of a module that describes worker classes written in Python. It
// runs without the rest of the package.
//
//go:embed findclass.py
var FindClass string

// SentCode is the source of a module that gives a client's code precedence in any interpreter. It
// runs without the rest of the package.
//
//go:embed sentcode.py
var SentCode string

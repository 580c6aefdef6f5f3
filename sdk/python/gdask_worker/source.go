// Package gdaskworker carries the source of the Python package gdask_worker, the worker class dask.
package gdaskworker

import "embed"

// Name is the name of the Python package.
const Name = "gdask_worker"

// Source is the package's files.
//
//go:embed *.py
var Source embed.FS

// SmallResults is the source text of a worker plugin in Python. Schedulers send it to each of Dask's workers, which then report small
// results together with the end of their tasks.
//
//go:embed smallresults.py
var SmallResults string

// Returning is the source text of another such plugin. With it, Dask's workers connect again when their connection breaks.
//
//go:embed returning.py
var Returning string

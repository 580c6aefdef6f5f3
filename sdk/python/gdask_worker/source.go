// Package gdaskworker embeds the source of the Python package gdask_worker, which
// implements the "dask" worker class.
package gdaskworker

import "embed"

// Name is the name of the Python package.
const Name = "gdask_worker"

// Source holds the files of the Python package.
//
//go:embed *.py
var Source embed.FS

// CheckedPlugin is the source of the base class of [SmallResults] and [Returning].
//
//go:embed checkedplugin.py
var CheckedPlugin string

// SmallResults is the source of a Python worker plugin that the scheduler sends to every
// Dask worker. It makes the worker include small results when it reports a finished task.
//
//go:embed smallresults.py
var SmallResults string

// Returning is the source of a Python worker plugin that makes Dask workers reconnect
// after losing their connection to the scheduler.
//
//go:embed returning.py
var Returning string

// Unpickling is the source of the module with which Dask workers survive tasks that they
// cannot unpickle.
//
//go:embed unpickling.py
var Unpickling string

package worker

import "github.com/gdask/gdask/sdk/worker/options"

// Worker options are declared in package options, which documents their fields.
type (
	// StartOptions configures a single worker. It combines Options with the scheduler to join.
	StartOptions = options.StartOptions

	// Options holds the settings shared by all workers in a cluster. The zero value uses
	// the defaults.
	Options = options.Options

	// Layer is one of the classes of a worker that has several.
	Layer = options.Layer

	// Memory configures how a worker responds to memory pressure.
	Memory = options.Memory

	// Tuning holds a worker's size limits and timeouts.
	Tuning = options.Tuning
)

// DefaultDeathTimeout is the default value of Options.DeathTimeout.
const DefaultDeathTimeout = options.DefaultDeathTimeout

// DefaultOptions returns Dask's defaults, which apply to fields that are zero or nil.
func DefaultOptions() Options { return options.DefaultOptions() }

// DefaultMemory returns Dask's default memory settings.
func DefaultMemory() Memory { return options.DefaultMemory() }

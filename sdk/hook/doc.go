// Package hook supports user code that runs in workers, nannies and the scheduler outside
// of tasks: plugins, preloads, and functions that a client runs there directly. It
// defines the interfaces that plugins implement, and the [Worker], [Nanny] and
// [Scheduler] interfaces through which such code accesses its host.
//
// As with tasks, the code is a registered function, which clients identify to other
// processes by name. A plugin is the value that such a function returns.
package hook

// Name prefixes for registered functions that workers call automatically. These functions
// take no arguments.
const (
	MetricPrefix  = "metric:"  // result is sent as a worker metric with every heartbeat
	StartupPrefix = "startup:" // result is sent as startup information when the worker joins
)

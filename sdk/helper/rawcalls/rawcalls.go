// Package rawcalls decides whether this process's connections bypass the Go scheduler for small messages.
//
// Such system calls leave the runtime's monitor thread asleep, which saves CPU time for each message. But that
// thread also preempts goroutines, so code that then computes on all cores delays every other goroutine, and its own
// timers, for seconds. Only a process that runs no user's code can rule that out.
package rawcalls

import "sync/atomic"

var enabled atomic.Bool

// Set turns raw calls on or off for the connections that are made afterward. They are off by default.
func Set(on bool) { enabled.Store(on) }

// Enabled returns what was last passed to [Set].
func Enabled() bool { return enabled.Load() }

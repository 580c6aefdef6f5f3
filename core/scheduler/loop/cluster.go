package loop

import (
	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/state"
)

// Cluster is implemented by pools that keep their own state in the scheduler's journal.
// They must be set before the scheduler starts.
type Cluster interface {
	// ExpectedPools returns the pools that will start workers. Recovered tasks that need
	// one of them must wait instead of failing.
	ExpectedPools() []state.WorkerPool

	// Recover is called on the loop, before any peer connects. It must not block or keep
	// r.State. The cluster may append to j, and call apply from any goroutine.
	Recover(j *journal.Journal, r journal.Recovered, apply func(state.Event))
}

// Reloader is implemented by a cluster's reloader, which exchanges events with the state machine.
type Reloader interface {
	// UseLoop is called once the scheduler has started, before any request reaches the reloader.
	UseLoop(l *Loop)
}

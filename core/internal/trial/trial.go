// Package trial has what a pool and the scheduler tell each other while a reload tries a new version of the pool's workers.
// The pool knows which workers run it, the canaries, and promotes or reverts it. The scheduler sees their tasks, and
// protects those. Released signatures have frozen the names here.
package trial

// Members are the workers of a pool that is in a trial. Without canaries, there is none.
type Members struct {
	Stable     []string // names of the workers whose version has been promoted
	Candidates []Candidate

	// Canary names the canary whose first task the rollout is waiting for, or is "".
	Canary string
}

// A Candidate is a canary: a worker, possibly a future one, whose version has not been promoted.
type Candidate struct {
	Name, Job string
	Rejected  bool // its version is being reverted
}

// Evidence is the health of the canaries. The maps are by job.
type Evidence struct {
	Finished map[string]bool   // it is healthy: it has finished a task
	Failures map[string]string // why it is unhealthy
	Busy     map[string]bool   // it has tasks
	NoWork   bool              // the pool has no task that the awaited canary could run
}

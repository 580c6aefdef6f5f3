// Package trial has what a pool and the scheduler tell each other while a reload tries a new version of the pool's workers.
// The pool knows which workers run it and decides on the rollout. The scheduler sees their tasks, and protects those.
package trial

// Members are the workers of a pool that is in a trial. Without candidates, there is none.
type Members struct {
	Stable     []string // names of the workers whose version has been accepted
	Candidates []Candidate

	// Canary names the candidate whose first task the rollout is waiting for, or is "".
	Canary string
}

// A Candidate is a worker, possibly a future one, whose version has not been accepted.
type Candidate struct {
	Name, Job string
	Rejected  bool // its version has failed, and is being rolled back
}

// Evidence is what the scheduler has seen of the candidates. The maps are by job.
type Evidence struct {
	Finished map[string]bool   // it has finished a task
	Failures map[string]string // it has died, or failed a task that a stable worker then finished
	NoWork   bool              // the pool has no task that the canary could run
}

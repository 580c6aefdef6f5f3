package state

// The scheduler estimates how much memory the tasks of a prefix need, from the
// out-of-memory deaths that they were involved in. Workers measure this more precisely,
// but what a worker has measured dies with it.

const (
	// initialDecayAfter is the number of tasks per worker that must finish before an estimate is halved.
	initialDecayAfter = 8

	// maxDecayAfter limits how far repeated deaths raise that number.
	maxDecayAfter = initialDecayAfter << 10

	// maxHalvings is the number of halvings after which an estimate is dropped.
	maxHalvings = 4
)

// memoryNeed is the memory need of a task prefix. A death does not show which task caused
// it, so the estimate starts high and falls as tasks finish. It falls more slowly each
// time that this proves wrong, which keeps the number of deaths logarithmic in the number
// of tasks. The zero value means that nothing is known.
type memoryNeed struct {
	Bytes    int64 // memory to reserve for each task
	TooSmall int64 // largest memory limit under which a task died alone; 0 if none did

	raisedAfter int64 // ID of the last run that was assigned before Bytes was raised
	decayAfter  int
	finished    int // tasks since Bytes last changed
	halvings    int
}

// oomDeath describes an out-of-memory death during a run.
type oomDeath struct {
	Limit   int64 // the worker's memory limit
	Alone   bool  // no other task was running
	Run     int64 // ID of the run
	LastRun int64 // ID of the most recently assigned run of any task
}

// Raise updates the estimate after a death.
func (e *memoryNeed) Raise(d oomDeath) {
	if e.halvings > 0 {
		e.decayAfter *= 4
	}

	e.decayAfter = min(max(e.decayAfter, initialDecayAfter), maxDecayAfter)
	need := d.Limit - d.Limit/3 // one task at a time, but results can stay in memory
	if d.Alone || (e.Bytes >= need && d.Run > e.raisedAfter) {
		need = d.Limit
	}
	if need > e.Bytes {
		e.Bytes = need
		e.raisedAfter = d.LastRun
	}

	if d.Alone {
		e.TooSmall = max(e.TooSmall, d.Limit)
	}

	e.finished = 0
	e.halvings = 0
}

// Finished updates the estimate after a task finished in a cluster with the given number of workers.
func (e *memoryNeed) Finished(workers int) {
	if e.Bytes == 0 {
		return
	}

	e.finished++
	if e.finished < e.decayAfter*workers {
		return
	}

	e.Bytes = e.Bytes / 2
	e.TooSmall = 0
	e.finished = 0

	e.halvings++
	if e.halvings == maxHalvings {
		e.Bytes = 0
	}
}

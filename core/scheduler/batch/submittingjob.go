package batch

import (
	"github.com/gdask/gdask/sdk/helper/command"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// A batch can be submitted in a job of Slurm or a similar system, and continued in a later one.

// jobOf returns the run of a job in which an environment was recorded, or "". A requeued job keeps its ID, but not its
// scratch directory.
func jobOf(environment []byte) string {
	getenv := func(name string) string { return command.SubmittedVariable(environment, name) }

	job := schedulerfile.CurrentJob(getenv)
	if restarts := getenv("SLURM_RESTART_COUNT"); job != "" && restarts != "" && restarts != "0" {
		job += " (restart " + restarts + ")"
	}
	return job
}

// HoldEarlierJobs is called for each submission to a cluster that a command has restarted. A job's script submits its
// batches one by one, and those that it has not reached yet must not continue in the environment of an earlier job.
// They wait until a request names them.
func (m *Machine) HoldEarlierJobs(environment []byte) {
	job := jobOf(environment)
	if job == "" || m.hasHeld {
		return
	}

	m.hasHeld = true
	for _, b := range m.batches {
		b.held = b.job != "" && b.job != job
	}
}

// Continue lets the given batches start, and those that they wait for. No batches means all.
func (m *Machine) Continue(batches []string) {
	found, _ := m.findAll(batches) // the request that names them reports the error
	if len(batches) == 0 {
		found = m.sorted()
	}

	for _, b := range found {
		b.unhold()
	}
}

func (b *batch) unhold() {
	b.held = false
	for _, p := range b.awaits {
		if p.held {
			p.unhold()
		}
	}
}

package status

import (
	"fmt"
	"strings"
)

// Reason is a single finding: a bottleneck, or a note on where time or memory is going.
//
// These codes have the level [Problem], although slow-worker has it only while the job is running:
//
//   - no-workers: tasks are waiting and there are no workers. Start workers, for example with gdask
//     scale 2.
//   - no-worker-fits: tasks or a batch need a runtime, worker or resource that is not available. Start
//     a matching worker, or relax the restrictions.
//   - slow-worker: a worker takes significantly longer than the others for the same tasks. Check the
//     cause that the finding suggests.
//   - silent-worker: a worker has missed several heartbeats. Wait: it is either busy or will be removed
//     after worker-ttl.
//   - paused-worker: a worker is low on memory, or a task is holding the GIL. Give workers more memory
//     or fewer threads.
//   - disk-problem: a worker cannot spill results to disk. Free up disk space, or set a different
//     --local-directory.
//   - runtime-problem: a worker could not start Python. Install it and run gdask restart, or limit the
//     worker to Go.
//   - abandoned-run: a task was cancelled or timed out, and is still running. Stop it with gdask
//     interrupt --cancelled.
//   - overdue-functions: functions are still running after their timeout. Make them return when their
//     context is cancelled.
//   - busy-scheduler: the scheduler is busy more than 90% of the time. Use fewer, longer tasks.
//   - journal-problem: the journal cannot save changes, because its disk is slow or full. Follow the
//     advice in the message, and do not restart the scheduler until then.
//   - batch-directory: the directory for batches cannot be written. Follow the advice in the message,
//     and do not restart the scheduler until then.
//   - blocked-batch: a batch must run after one that has failed or cancelled tasks. Run gdask retry on
//     the earlier batch, or gdask cancel on the blocked one.
//   - missing-classes: a worker that was started by hand lacks the worker classes of every pool. Start
//     it again with --worker-class and the cluster's configuration.
//   - resting-worker: commands fail on one worker, unlike on the others. Check its mounts, disks and
//     software.
//   - absent-workers: workers are absent after a network fault or a scheduler restart. Wait until they
//     return or are removed, or start them again.
//   - broken-link: one worker cannot reach another. Check the network and firewalls between the two.
//   - state-lost: something did not survive a scheduler restart in the last 10 minutes. Scatter or
//     submit again whatever the message names.
//   - scheduler-crash: the scheduler restarted after a crash or kill in the last 10 minutes. Read the
//     previous scheduler's log.
//   - memory-leak: a worker was replaced because it could not free its memory in the last 10 minutes.
//     Fix the leak, or raise the memory limit.
//   - mixed-versions: a pool's workers run different versions of a class, and no reload is in progress.
//     Run gdask reload.
//   - deaths: a worker or program host died in the last 10 minutes; deaths are counted by cause. Find
//     the cause.
//
// These codes have the level [Slow]:
//
//   - few-tasks: threads are idle because only one or a few tasks are running. Split the work into more
//     tasks.
//   - slow-shuffle: a worker has spent over a minute on one input of a shuffle. Check that the workers
//     can reach each other.
//   - graph-reading: threads are idle while the scheduler reads and builds the graphs of Python
//     clients. Use fewer partitions, and load data inside tasks.
//   - slow-client: threads are idle while a client keeps submitting a few tasks at a time, at most 3
//     seconds apart. Submit many tasks before waiting for a result.
//   - restricted-tasks: threads are idle while tasks are queued for a resource or a specific worker.
//     Add workers that can run those tasks.
//   - waiting-for-environment: a program's tasks wait for a worker to switch to its Python environment;
//     a problem if actors, a missing nanny or a failed switch prevent that. Add workers, or follow the
//     advice in the message.
//   - transfers: threads are waiting for inputs from other workers (the finding names their task
//     prefix). Transfer less data.
//   - short-tasks: scheduling overhead is high and tasks take less than 10 ms. Use fewer, longer tasks.
//   - slow-starts: longer tasks are slow to start. Check for large arguments and overloaded machines.
//   - spilling: at least 10 MiB of results were spilled to disk. Release results, or add memory.
//   - unmanaged-memory: unmanaged memory has taken up half of a worker's limit for 30 seconds. Check
//     for caches and memory leaks.
//   - disabled-uploads: files and plugins of an earlier session are disabled. Run gdask uploads.
//   - configuration-drift: a configuration file or an installed plugin differs from what runs. Run gdask
//     reload.
//   - reload-failed: the last reload failed. Fix or restore the files, and reload again.
//   - failures: tasks failed in the last 10 minutes. Run gdask errors.
//
// The codes most-time, most-memory, peak-memory, all-busy, batch-limit, scheduler-restart,
// uneven-tasks, reading-now, reloading and ended have the level [Note] and are informational.
type Reason struct {
	// Code is a machine-readable identifier such as "slow-worker".
	Code  string `json:"code"`
	Level Level  `json:"level"`
	Text  string `json:"text"` // human-readable sentence

	// Parts is Text split into plain text and links to dashboard pages.
	Parts  []Part `json:"parts"`
	Advice string `json:"advice"` // suggested fix, if any
}

// WaitingForEnvironment is the code of the [Reason] that reports tasks that wait for a worker to switch
// to their Python environment.
const WaitingForEnvironment = "waiting-for-environment"

// AbandonedRun is the code of the [Reason] that names a task that still runs after it was cancelled or timed out.
const AbandonedRun = "abandoned-run"

// Level is the severity of a Reason.
type Level string

// Levels, from most to least severe.
const (
	Problem Level = "problem" // the cluster currently has a fault
	Slow    Level = "slow"    // the work could be faster, or some of it is failing
	Note    Level = "note"    // informational
)

// Part is a fragment of a sentence, optionally with a link.
type Part struct {
	Text string `json:"text"`
	Page string `json:"page"` // relative to the dashboard root; empty for plain text
}

// NewReason returns a Reason whose text is format with each %v replaced by the next
// value. Values of type [Part] keep their links.
func NewReason(code string, level Level, format string, values ...any) Reason {
	return Reason{Code: code, Level: level}.And(format, values...)
}

// And returns a copy of r with the formatted text appended.
func (r Reason) And(format string, values ...any) Reason {
	r.Parts = append([]Part(nil), r.Parts...)

	for i, text := range strings.Split(format, "%v") {
		r.add(Part{Text: text})
		if i < len(values) {
			r.add(partOf(values[i]))
		}
	}
	return r
}

func partOf(value any) Part {
	if part, ok := value.(Part); ok {
		return part
	}
	return Part{Text: fmt.Sprint(value)}
}

func (r *Reason) add(p Part) {
	r.Text += p.Text

	last := len(r.Parts) - 1
	switch {
	case p.Text == "":
	// Empty parts are omitted.
	case p.Page == "" && last >= 0 && r.Parts[last].Page == "":
		r.Parts[last].Text += p.Text
	default:
		r.Parts = append(r.Parts, p)
	}
}

// WithAdvice returns a copy of r with the given advice.
func (r Reason) WithAdvice(advice string) Reason {
	r.Advice = advice
	return r
}

// Condense shortens reasons for display. If more than eight have the same code, as when a fault
// affects many workers, it keeps the first three and counts the others in the third.
func Condense(reasons []Reason) []Reason {
	const maxAlike, kept = 8, 3
	total := map[string]int{}
	for i := range reasons {
		total[reasons[i].Code]++
	}

	condensed := []Reason{}
	seen := map[string]int{}
	for _, r := range reasons {
		seen[r.Code]++
		switch n := seen[r.Code]; {
		case total[r.Code] <= maxAlike || n < kept:
			condensed = append(condensed, r)
		case n == kept:
			condensed = append(condensed, r.And(" (and %v more like this)", total[r.Code]-kept))
		}
	}
	return condensed
}

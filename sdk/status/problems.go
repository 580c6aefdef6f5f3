package status

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/helper/units/digits"
)

// WorkerPart returns a Part that links a worker's name to its page.
func WorkerPart(name, address string) Part {
	return Part{Text: name, Page: "info/worker/" + url.PathEscape(address) + ".html"}
}

// Problems derives a list of problems from the other fields. They also appear in Reasons.
func (s *Cluster) Problems() (problems []Reason) {
	if n := s.Tasks.Unfinished(); len(s.Workers) == 0 && n > 0 {
		reason := NewReason("no-workers", Problem, "%v cannot run because there are no workers", units.Count(n, "task"))
		problems = append(problems, reason.WithAdvice("Start workers, for example with `gdask scale 2`."))
	}

	if s.Journal != nil {
		problems = append(problems, s.Journal.problems()...)
	}

	var absent []string
	for i := range s.Workers {
		if w := &s.Workers[i]; w.Absent {
			absent = append(absent, w.Name)
		} else {
			problems = append(problems, w.problems()...)
		}
	}
	if len(absent) > 0 {
		problems = append(problems, absentWorkers("contact was lost, and the scheduler is waiting", absent))
	}

	if s.Saturation > 0.9 {
		scheduler := Part{Text: "the scheduler itself", Page: "profile?worker=scheduler"}
		percent := fmt.Sprintf("%.0f", 100*s.Saturation)
		reason := NewReason("busy-scheduler", Problem, "%v is busy %v% of the time", scheduler, percent)
		problems = append(problems, reason.WithAdvice("Use fewer, longer tasks."))
	}
	return problems
}

func (j *Journal) problems() (problems []Reason) {
	if j.Problem != "" {
		reason := NewReason("journal-problem", Problem, "%v", j.Problem)
		reason.Advice = "Do not restart the scheduler until this is resolved, or the unsaved changes are lost."
		problems = append(problems, reason)
	}

	if len(j.AbsentWorkers) > 0 {
		const situation = "the scheduler restarted, and its tasks are waiting up to 30 seconds"
		problems = append(problems, absentWorkers(situation, j.AbsentWorkers))
	}

	return problems
}

func absentWorkers(situation string, all []string) Reason {
	const maxNamed = 5
	names := strings.Join(all[:min(len(all), maxNamed)], ", ")
	if len(all) > maxNamed {
		names += ", ..."
	}

	reason := NewReason("absent-workers", Problem, situation+" for %v to reconnect (%v)", units.Count(len(all), "worker"), names)
	return reason.WithAdvice("Wait, or start the workers again if they have exited. Missing results are then recomputed.")
}

func (w *Worker) problems() (problems []Reason) {
	add := func(code, advice, format string, value any) {
		reason := NewReason(code, Problem, "worker %v "+format, WorkerPart(w.Name, w.Address), value)
		problems = append(problems, reason.WithAdvice(advice))
	}

	const freeDisk = "Free up disk space, or set a different `--local-directory`."
	paused := w.Status == "paused"
	switch {
	case w.Unresponsive:
		add("silent-worker", "It may just be busy; if not, it is removed after `worker-ttl`.",
			"has been unresponsive for %v", units.FormatDuration(time.Duration(w.Silent*float64(time.Second))))
	case w.DiskProblem != "" && paused:
		add("disk-problem", freeDisk, "is paused because it cannot spill results to disk: %v", w.DiskProblem)
	case w.DiskProblem != "":
		add("disk-problem", freeDisk, "cannot spill results to disk: %v", w.DiskProblem)
	case w.SilentPython != "" && paused:
		add("paused-worker", "Use more workers with one thread each.",
			"is paused because a task has held the GIL for %v", w.SilentPython)
	case paused:
		memory := digits.Bytes(w.Memory)
		if w.MemoryLimit > 0 {
			memory += " of " + digits.Bytes(w.MemoryLimit)
		}
		add("paused-worker", "Give workers more memory, or keep fewer results.",
			"is paused because it is using %v of memory", memory)
	}

	if w.RuntimeProblem != "" {
		add("runtime-problem",
			"Fix the problem on that machine and run `gdask restart`, or limit the worker's runtimes with `--runtimes`.",
			"could not start the runtime %v", w.RuntimeProblem)
	}
	if w.OverdueFunctions != "" {
		add("overdue-functions", "Make Go functions return when their context is cancelled.",
			"is still running functions that timed out: %v", w.OverdueFunctions)
	}

	return problems
}

package failure

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/gdask/gdask/sdk/helper/units/digits"
	"github.com/gdask/gdask/sdk/wire"
)

// Death describes how a worker, or a program host on a worker, exited.
type Death struct {
	wire.WorkerDeath
	ReportExpected bool   // a supervisor will report how the process exited
	Reason         string // reason given by the supervisor or cluster manager, such as Frozen; may be empty
	Disconnected   string // why the worker's connection closed
	Culprit        string // prefix of a task that was present, and later failed by dying alone; not saved
}

// Exit reasons that are more specific than an exit code. Frozen is reported by
// supervisors, Replaced and Shutdown by nannies, and the others by cluster managers.
const (
	Frozen    = "frozen"
	HostLost  = "node-lost"
	Preempted = "preempted"
	TimeLimit = "time-limit"
	Shutdown  = "shutdown"
	Aborted   = "aborted"  // it lost one of its other processes, and says so before the supervisor knows how that exited
	Replaced  = "replaced" // it leaked memory; Cause says how much
)

// IsHostFailure reports whether the worker's host was lost or preempted, in which case no
// task is to blame.
func (d *Death) IsHostFailure() bool { return d.Reason == HostLost || d.Reason == Preempted }

// InferOutOfMemory treats an unexplained SIGKILL as a probable lack of memory if the last
// measurement was at least 90% of the limit. Not every system counts its OOM kills.
func (d *Death) InferOutOfMemory(used, limit int64) {
	if d.Signal == "killed" && !d.OutOfMemory && d.Cause == "" && d.Reason != Frozen && limit > 0 && used >= limit/10*9 {
		d.OutOfMemory = true
		d.Inferred = true
		d.Cause = fmt.Sprintf("probably out of memory: the worker last used %s of %s",
			digits.Bytes(used), digits.Bytes(limit))
	}
}

// Kinds returns all possible values of Death.Kind.
func Kinds() []string {
	return []string{"connection-lost", "given-up", "out-of-memory", Frozen, Preempted, "host-lost", "killed", "exited", Replaced}
}

// wasEvicted reports whether the scheduler removed the worker because it was unresponsive.
func (d *Death) wasEvicted() bool { return !d.Reported && d.Cause != "" }

// Kind returns a one-word label for the cause of death.
func (d *Death) Kind() string {
	switch {
	case d.wasEvicted():
		return "given-up"
	case !d.Reported:
		return "connection-lost"
	case d.OutOfMemory && !d.Inferred:
		return "out-of-memory"
	case d.Reason == Frozen, d.Reason == Preempted, d.Reason == Replaced:
		return d.Reason
	case d.Reason == HostLost:
		return "host-lost"
	case d.Signal != "":
		return "killed"
	}

	return "exited"
}

// Summary returns a one-line description of how the process exited.
func (d *Death) Summary() string {
	switch {
	case d.wasEvicted():
		return oneLine("removed because " + d.Cause)
	case !d.Reported:
		return cmp.Or(d.Disconnected, "its connection closed")
	}

	text := d.describeExit()
	if d.IsHostFailure() && len(d.LastLog) > 0 { // the cluster manager's message
		text += ": " + d.LastLog[0]
	}
	return oneLine(text)
}

// signalNames replaces the system's descriptions of signals that explain nothing.
var signalNames = map[string]string{"killed": "SIGKILL", "terminated": "SIGTERM"}

// describeExit describes how the process exited, based on the exit report.
func (d *Death) describeExit() string {
	s := fmt.Sprintf("exit code %d", d.ExitCode)
	switch {
	case d.Reason == HostLost:
		return "its host was lost"
	case d.Reason == Preempted:
		return "it was preempted"
	case d.Reason == Replaced:
		return "replaced because " + d.Cause
	case d.Reason == Aborted && len(d.LastLog) > 0:
		return d.LastLog[0]
	case d.Inferred:
		return "terminated by signal SIGKILL, " + d.Cause
	case d.Signal == "killed" && d.Cause != "" && !d.OutOfMemory:
		return "killed by its supervisor: " + d.Cause
	case d.Signal != "":
		s = "terminated by signal " + cmp.Or(signalNames[d.Signal], d.Signal)
	}

	if d.OutOfMemory {
		s += ", out of memory"
	}
	if d.Cause != "" {
		s += ": " + d.Cause
	}

	return s
}

// describe describes how the process exited, including its last lines of output.
func (d *Death) describe() string {
	switch {
	case d.wasEvicted():
		return "removed because " + d.Cause
	case !d.Reported:
		return "lost; its exit status is unknown"
	}

	s := d.describeExit()
	if len(d.LastLog) > 0 {
		s += "; last output:\n  " + strings.Join(d.LastLog, "\n  ")
	}
	return s
}

// processName returns a human-readable name for the process.
func (d *Death) processName() string {
	s := "worker " + d.Address
	if d.Name != "" && d.Name != d.Address {
		s = "worker " + d.Name + " at " + d.Address
	}
	if d.Host != "" && !strings.Contains(d.Address, d.Host) {
		s += " on " + d.Host
	}

	if d.ProgramName != "" {
		return fmt.Sprintf("program %q at %s", d.ProgramName, s)
	}
	return s
}

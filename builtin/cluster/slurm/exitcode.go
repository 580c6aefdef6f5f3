package slurm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/gdask/gdask/sdk/clustermanager"
)

// exit is the exit code or terminating signal of a job's script. Both are 0 while it is running.
type exit struct{ code, signal int }

// parseExit parses the CODE:SIGNAL format that squeue prints since Slurm 23.02, and the
// wait(2) status that older releases print.
func parseExit(text string) exit {
	if code, signal, ok := strings.Cut(text, ":"); ok {
		c, codeErr := strconv.Atoi(code)
		s, signalErr := strconv.Atoi(signal)
		if codeErr != nil || signalErr != nil {
			return exit{}
		}
		return exit{code: c, signal: s}
	}

	status, err := strconv.Atoi(text)
	if err != nil || status < 0 { // -2 if the script did not exit on its own
		return exit{}
	}
	return exit{code: status >> 8, signal: status & 0x7f}
}

// Exit codes and signals with a special meaning.
const (
	notExecutable = 126 // bash exit codes
	notFound      = 127
	noOutput      = 53 // pseudo-signal: the output file could not be created
)

// oomHint is appended to the reason when a job was killed for exceeding its memory.
const oomHint = "; increase the workers' memory limit"

// stateByReason recovers a job's final state, which Slurm hides during cleanup, from its
// reason. Jobs that succeeded, were cancelled or were preempted have none of these
// reasons.
var stateByReason = map[string]string{
	"JobLaunchFailure": "FAILED", // up to Slurm 22.05, also used for signals
	"NonZeroExitCode":  "FAILED",
	"RaisedSignal":     "FAILED",
	"SystemFailure":    "FAILED",
	"OutOfMemory":      "OUT_OF_MEMORY",
	"TimeLimit":        "TIMEOUT",
	"NodeDown":         "NODE_FAIL",
}

// cause reports why a job finished.
func (j slurmJob) cause() (cause clustermanager.Cause, exitCode int, reason string) {
	state := j.state
	if state == "COMPLETING" || state == "STAGE_OUT" {
		name, _, _ := strings.Cut(j.reason, ":") // as in RaisedSignal:9(Killed)
		state = cmp.Or(stateByReason[name], state)
	}

	switch state {
	case "CANCELLED", "COMPLETING", "REVOKED", "STAGE_OUT":
		return clustermanager.Cancelled, 0, state
	case "COMPLETED":
		return clustermanager.Succeeded, 0, state
	case "DEADLINE", "TIMEOUT":
		return clustermanager.TimeLimit, 0, state
	case "BOOT_FAIL", "NODE_FAIL":
		return clustermanager.NodeLost, 0, state
	case "OUT_OF_MEMORY":
		return clustermanager.OutOfMemory, 0, state + oomHint
	case "PREEMPTED":
		return clustermanager.Preempted, 0, state
	}

	return j.failure()
}

func (j slurmJob) failure() (cause clustermanager.Cause, exitCode int, reason string) {
	code := j.exit.code
	signal := j.exit.signal
	switch {
	case signal == noOutput:
		return clustermanager.Failed, -1, "the node could not write the job's output; set log-directory to a directory " +
			"available on the nodes, or to /dev/null"
	case code == notExecutable || code == notFound:
		return clustermanager.Failed, code, "the node cannot execute the worker program; put it on a shared file system, or " +
			"set executable to its path on the nodes"
	case code != 0:
		return clustermanager.Failed, code, j.state
	case signal == int(syscall.SIGKILL): // without cgroups, Slurm does not know the cause
		return clustermanager.Failed, -1, "signal: killed; unless it was killed manually, the node probably ran out of memory"
	case signal != 0 && j.reason != "BadConstraints":
		return clustermanager.Failed, -1, fmt.Sprintf("signal: %v", syscall.Signal(signal))
	}

	return clustermanager.Failed, -1, cmp.Or(j.knownReason(), j.state)
}

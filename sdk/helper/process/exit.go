package process

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
)

// Reason describes why a process failed to start or exited.
type Reason string

// Possible values of Reason.
const (
	ReasonSpawn     Reason = "spawn"     // file could not be executed
	ReasonChecksum  Reason = "checksum"  // file did not match the expected checksum
	ReasonHandshake Reason = "handshake" // process did not send the expected handshake
	ReasonVersion   Reason = "version"   // no handshake or service version in common with the parent
	ReasonTimeout   Reason = "timeout"   // handshake timed out
	ReasonConfig    Reason = "config"    // process rejected its configuration
	ReasonStart     Reason = "start"     // startup failed, e.g. a worker could not join its scheduler
	ReasonGaveUp    Reason = "gave-up"   // work failed while the process was still running
	ReasonExit      Reason = "exit"      // process exited on its own with an exit code
	ReasonPanic     Reason = "panic"     // process exited with a Go panic
	ReasonSignal    Reason = "signal"    // terminated by a signal that the parent did not send
	ReasonOOM       Reason = "oom"       // memory limit exceeded
	ReasonFrozen    Reason = "frozen"    // killed after the system kept it suspended
	ReasonShutdown  Reason = "shutdown"  // process was asked to stop
)

// Exit describes how a process exited.
type Exit struct {
	Code     int    // exit code; -1 if terminated by a signal
	Signal   string // name of the terminating signal, such as "killed", if any
	MaxRSS   int64  // peak resident memory in bytes; 0 if unknown
	Panicked bool   // whether the process printed a Go panic

	// OOMKilled is true if the process was killed by something other than its parent, and
	// the OOM killer ran shortly before it exited.
	OOMKilled bool
	Stderr    []string // last lines of output, oldest first
}

// String returns a description such as "exit code 3" or "signal: killed".
func (e Exit) String() string {
	if e.Signal != "" {
		return "signal: " + e.Signal
	}
	return fmt.Sprintf("exit code %d", e.Code)
}

// looksLikePanic reports whether the process exited the way the Go runtime does after a panic.
// The output alone does not tell, since a task can print anything.
func (e Exit) looksLikePanic() bool { return e.Code == 2 || e.Signal == syscall.SIGABRT.String() }

// Reason returns the reason that can be inferred from the exit alone.
func (e Exit) Reason() Reason {
	switch {
	case e.Panicked:
		return ReasonPanic
	case e.Signal != "":
		return ReasonSignal
	}
	return ReasonExit
}

// OutOfMemory reports whether there is evidence that the process ran out of memory: the
// OOM killer killed it, or the Go runtime failed to allocate. The argument, a memory
// limit, is ignored, because a process's peak says nothing about why it died.
func (e Exit) OutOfMemory(int64) bool {
	if e.OOMKilled || e.Signal == syscall.SIGKILL.String() {
		return e.OOMKilled
	}

	for _, line := range e.Stderr {
		if strings.HasPrefix(line, "fatal error: ") && strings.Contains(line, "out of memory") {
			return true
		}
	}
	return false
}

// StartError describes why a process failed to start.
type StartError struct {
	Name   string // description of the process, such as `plugin "mycustom"`
	Reason Reason
	Err    error
	Pid    int      // 0 if the process failed before or during the handshake
	Exit   *Exit    // nil unless the process exited on its own after the handshake
	Stderr []string // last lines of output, oldest first
}

// Error returns the process name, the cause and the last lines of output.
func (e *StartError) Error() string {
	cause := fmt.Sprint(e.Err)
	if !strings.HasPrefix(cause, "worker class ") { // a class names itself in the errors that it reports
		cause = fmt.Sprintf("start %s: %s", e.Name, cause)
	}
	return cause + QuoteLines(e.Stderr)
}

// Unwrap returns the cause.
func (e *StartError) Unwrap() error { return e.Err }

// maxQuotedLines is the maximum number of lines that QuoteLines includes.
const maxQuotedLines = 8

// QuoteLines returns an error message suffix quoting the last eight lines of a process's
// output, or the start of its panic if there is one. It returns "" if there was no
// output.
func QuoteLines(lines []string) string {
	if len(lines) == 0 {
		return ""
	}

	first := max(0, len(lines)-maxQuotedLines)
	if panicStart := slices.IndexFunc(lines, startsPanic); panicStart >= 0 {
		first = min(first, max(0, panicStart-linesBeforePanic))
	}

	end := min(len(lines), first+maxQuotedLines)
	return "; last output:\n  " + strings.Join(lines[first:end], "\n  ")
}

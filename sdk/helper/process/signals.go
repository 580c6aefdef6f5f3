package process

import (
	"os"
	"os/signal"
	"syscall"
)

// startedByNohup is true if SIGHUP was ignored at startup, meaning that nohup or the
// parent wants this process to outlive its terminal. Children inherit that disposition as
// long as we do not catch the signal.
var startedByNohup = signal.Ignored(syscall.SIGHUP)

// EndSignals returns the signals that request a graceful shutdown: SIGINT, SIGTERM and,
// unless the process was started by nohup, SIGHUP, which is sent when the terminal or SSH
// session closes.
func EndSignals() []os.Signal {
	return append([]os.Signal{os.Interrupt, syscall.SIGTERM}, hangupSignals()...)
}

// hangupSignals returns SIGHUP unless it is being ignored, since catching it would undo that.
func hangupSignals() []os.Signal {
	if startedByNohup {
		return nil
	}
	return []os.Signal{syscall.SIGHUP}
}

// LeaveHangUpsToParent prevents SIGHUP from terminating this process. The parent receives
// the signal too and shuts this process down gracefully. Unlike signal.Ignore, it does
// not affect child processes.
func LeaveHangUpsToParent() {
	if c := hangupSignals(); len(c) > 0 { // Notify with no signals would catch all of them
		signal.Notify(make(chan os.Signal, 1), c...)
	}
}

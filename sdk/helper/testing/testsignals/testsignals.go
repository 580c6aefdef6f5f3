// Package testsignals starts processes that react to signals in the same way however the tests
// were started.
//
// nohup ignores SIGHUP, a non-interactive shell ignores SIGINT and SIGQUIT for background jobs,
// and child processes inherit that. SIGQUIT needs no help: the Go runtime always catches it.
package testsignals

import (
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
)

// ignored lists the signals that this process inherited as ignored. It is set during
// initialization, because signal.Ignored forgets a signal that has been caught once.
var ignored = slices.DeleteFunc([]os.Signal{syscall.SIGHUP, syscall.SIGINT}, func(s os.Signal) bool {
	return !signal.Ignored(s)
})

// Start is like cmd.Start, but the process has the default disposition for SIGHUP, SIGINT and
// SIGQUIT. The calling process remains immune to the signals that it ignores.
func Start(cmd *exec.Cmd) error {
	// Executing a program resets the signals that are caught, but not those that are ignored.
	discarded := make(chan os.Signal, 1)
	for _, s := range ignored {
		signal.Notify(discarded, s)
	}
	defer signal.Stop(discarded)

	return cmd.Start()
}

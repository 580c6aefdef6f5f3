//go:build unix

package supervise

import "syscall"

// wake resumes a suspended process so that it can shut down gracefully.
func wake(p Process) { p.Signal(syscall.SIGCONT) }

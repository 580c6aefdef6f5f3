//go:build !unix

package supervise

// wake is a no-op, since this platform does not suspend processes.
func wake(Process) {}

//go:build !linux && !darwin

package supervise

// suspendState always returns false, since suspension is not detected on this platform.
func suspendState(int) (number uint64, stopped bool) { return 0, false }

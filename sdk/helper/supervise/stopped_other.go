//go:build !linux && !darwin

package supervise

// stopOf always returns false, since suspension is not detected on this platform.
func stopOf(int) (number uint64, stopped bool) { return 0, false }

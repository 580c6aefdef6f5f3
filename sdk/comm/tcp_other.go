//go:build !linux

package comm

import "time"

// setUserTimeout is a no-op outside Linux, where we rely on keepalives alone.
func setUserTimeout(uintptr, time.Duration) {}

//go:build !linux

package peeruid

// isOverflowUID returns false, since this platform has no user namespaces.
func isOverflowUID(int) bool { return false }

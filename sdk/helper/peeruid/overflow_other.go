//go:build !linux

package peeruid

// standsForMany returns false, since this platform has no user namespaces.
func standsForMany(int) bool { return false }

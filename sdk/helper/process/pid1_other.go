//go:build !linux

package process

// LeaveFirstProcess is a no-op, since only Linux has containers.
func LeaveFirstProcess() {}

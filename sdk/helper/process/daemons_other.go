//go:build !linux

package process

// newDescendantID returns "", since only Linux exposes the environment of other processes.
func newDescendantID() string { return "" }

func killDescendants(string) {}

func killGroupMembers() {}

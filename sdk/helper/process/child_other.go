//go:build !unix

package process

// KillOwnGroup is a no-op, since this platform has no process groups.
func KillOwnGroup() {}

// KillDaemons is a no-op, since descendants cannot be identified on this platform.
func KillDaemons() {}

func nameProcess(string) {}

//go:build !linux

package program

import "context"

// awaitExecutable does nothing, since this platform cannot detect a file's writers.
func awaitExecutable(context.Context, string) error { return nil }

// isNoexec returns false, since this platform cannot detect noexec mounts.
// Starting the program fails instead.
func isNoexec(string) bool { return false }

//go:build !unix

package pluginprocess

// claimStdout is a no-op, because file descriptor 1 cannot be redirected on this platform.
func claimStdout() (restore func(), err error) { return func() {}, nil }

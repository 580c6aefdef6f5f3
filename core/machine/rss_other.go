//go:build !linux && !freebsd

package machine

// rssLimit returns 0, since this platform does not limit resident memory.
func rssLimit() int64 { return 0 }

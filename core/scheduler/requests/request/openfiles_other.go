//go:build !unix

package request

// maxOpenFiles returns a nominal limit, since the system has none for sockets.
func maxOpenFiles() int64 { return 1 << 20 }

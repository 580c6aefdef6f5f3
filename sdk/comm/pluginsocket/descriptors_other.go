//go:build !unix

package pluginsocket

import (
	"net"
	"syscall"
)

// supported reports whether processes can pass file descriptors to each other.
const supported = false

func rights(int) []byte                       { return nil }
func parseRights([]byte, int) ([]int, error)  { return nil, errUnsupported }
func closeDescriptor(int)                     {}
func duplicate(syscall.Conn) (int, error)     { return -1, errUnsupported }
func connectionOf(int) (net.Conn, error)      { return nil, errUnsupported }
func socketPair() (*net.UnixConn, int, error) { return nil, -1, errUnsupported }
func isHungUp(*net.UnixConn) bool             { return true }
func awaitHangUp(*net.UnixConn)               {}

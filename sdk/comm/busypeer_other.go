//go:build !linux

package comm

import "net"

// AwaitReader is a no-op, since transports set a timeout for unread data only on Linux.
func AwaitReader(net.Conn) (undo func()) { return nil }

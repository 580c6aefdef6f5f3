//go:build !linux

package tcpsocket

import (
	"net"
	"time"
)

func inspect(net.Conn) (s State, known bool) { return State{}, false }

// Monitor is a no-op, since only Linux applies the timeout to a live peer that does not read.
func Monitor(net.Conn, time.Duration) {}

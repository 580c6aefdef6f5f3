package tcpsocket

import (
	"context"
	"net"
)

// A SimulatedConn stands in for a TCP connection in a simulation, and answers the questions that would go to the kernel.
type SimulatedConn interface {
	// TCPState is the result of [Inspect].
	TCPState() State

	// DialTCP opens another connection from the same process.
	DialTCP(ctx context.Context, address string) (net.Conn, error)
}

// Simulated returns the simulated connection that carries c, or nil if there is none.
func Simulated(c net.Conn) SimulatedConn {
	for {
		switch inner := c.(type) {
		case SimulatedConn:
			return inner
		case interface{ NetConn() net.Conn }:
			c = inner.NetConn()
		default:
			return nil
		}
	}
}

package tcpsocket

import (
	"net"
	"time"
)

// ProbeInterval is how often the kernel probes the idle peer of a connection after [Monitor].
const ProbeInterval = 2 * time.Second

// State is what the kernel knows about the other end of a connection, which may be a proxy.
type State struct {
	Silent   time.Duration // since the peer's kernel last sent data or an acknowledgment
	Idle     time.Duration // since it last sent data
	Retrying bool          // an acknowledgment is overdue, even if packets arrive in the other direction
	Pending  bool          // some written data is unsent or unacknowledged
}

// Inspect returns the state of c. It is unknown if c is closed or is not carried by a TCP socket.
func Inspect(c net.Conn) (s State, known bool) {
	if simulated := Simulated(c); simulated != nil {
		return simulated.TCPState(), true
	}
	return inspect(c)
}

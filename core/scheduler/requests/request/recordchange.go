package request

import (
	"net"

	"github.com/gdask/gdask/core/scheduler/admitter"
	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/status"
)

// RecordChange records a change made by the caller in the cluster history.
func (c *Call) RecordChange(t status.EventType, text string) {
	by := c.Caller
	if by == "" {
		by = c.describeConn()
	}

	// retire_workers rejects unknown fields, so it passes the client ID as the stimulus.
	ids := []string{c.Text("client"), c.Text("stimulus_id")}
	c.Loop.Post(func() {
		c.Loop.Apply(state.Changed{Type: t, By: withClient(c.Loop, ids, by), Text: text})
	})
}

// withClient prefixes the verified description of a connection with the client's
// self-reported identity.
func withClient(l *loop.Loop, ids []string, conn string) string {
	for _, id := range ids {
		switch client := l.Session().Client(id); {
		case client == nil:
		case client.Program != "":
			return client.Program + ", " + conn
		default:
			return id + ", " + conn
		}
	}
	return conn
}

func (c *Call) describeConn() string {
	switch {
	case c.Conn == nil:
		return "the scheduler"
	case c.Conn.FromPython:
		return "Python code in the scheduler"
	}
	return DescribePeer(c.Conn.NetConn())
}

// DescribePeer describes the other end of a connection, as identified by its certificate
// or by the operating system.
func DescribePeer(c net.Conn) string { return admitter.Describe(admitter.Identify(c)) }

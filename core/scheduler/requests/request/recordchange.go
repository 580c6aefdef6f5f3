package request

import (
	"crypto/tls"
	"net"
	"os/user"
	"strconv"

	"github.com/gdask/gdask/core/scheduler/loop"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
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
func DescribePeer(c net.Conn) string {
	where := "this machine"
	if host := comm.PeerHost(c); host != "" && !net.ParseIP(host).IsLoopback() {
		where = host
	}

	if t, ok := c.(interface{ ConnectionState() tls.ConnectionState }); ok {
		if chains := t.ConnectionState().VerifiedChains; len(chains) > 0 {
			return "certificate " + strconv.Quote(chains[0][0].Subject.CommonName) + " from " + where
		}
	}

	uid, err := peeruid.OfTCP(c)
	if _, isUnix := c.(*net.UnixConn); isUnix {
		uid, err = peeruid.Of(c)
	}
	if err != nil || uid < 0 {
		return "a connection from " + where
	}

	name := strconv.Itoa(uid)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return "user " + name + " on this machine"
}

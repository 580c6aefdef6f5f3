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

// RecordChange tells the history what the caller has changed.
func (c *Call) RecordChange(t status.EventType, text string) {
	by := c.Caller
	if by == "" {
		by = c.describeConn()
	}
	// retire_workers refuses fields that it does not know, so there the client's ID is the stimulus.
	ids := []string{c.Text("client"), c.Text("stimulus_id")}
	c.Loop.Post(func() {
		c.Loop.Apply(state.Changed{Type: t, By: withClient(c.Loop, ids, by), Text: text})
	})
}

// withClient puts what a client says of itself before what is sure of its connection.
func withClient(l *loop.Loop, ids []string, conn string) string {
	for _, id := range ids {
		switch client := l.Clients[id]; {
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

// DescribePeer says what the system or a certificate tells of the other end of a connection.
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
		return "connected from " + where
	}
	name := strconv.Itoa(uid)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return "user " + name + " of this machine"
}

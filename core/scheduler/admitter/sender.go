package admitter

import (
	"crypto/tls"
	"net"
	"os/user"
	"strconv"

	"github.com/gdask/gdask/sdk/admission"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/peeruid"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

// NewPeer returns the Peer for a connection that has completed its handshake.
func (a *Admitter) NewPeer(c *wire.Conn, access *security.Access) *Peer {
	who := Identify(c.NetConn())
	switch {
	case who.Certificate != "":
		who.Method = admission.ByCertificate
	case security.IsSameUser(c.NetConn()):
		who.Method = admission.ByKernel
	case c.ByReference() || security.IsAuthenticated(c.NetConn()):
		who.Method = admission.ByTransport
	case access.AdmitsAll():
		who.Method = admission.ByNothing
	default:
		who.Method = admission.ByToken
	}
	return &Peer{admitter: a, authenticated: who, description: Describe(who), timedOut: map[int]timeouts{}}
}

// Identify returns what a certificate or the operating system says about the other end of a connection, without the Method.
func Identify(c net.Conn) admission.Authenticated {
	who := admission.Authenticated{Host: comm.PeerHost(c)}
	if t, ok := c.(interface{ ConnectionState() tls.ConnectionState }); ok {
		if chains := t.ConnectionState().VerifiedChains; len(chains) > 0 {
			who.Certificate = chains[0][0].Subject.CommonName
			return who
		}
	}

	// The kernel would name the process that relays the connection, not its peer.
	if _, isRelayed := c.(security.AuthenticatedConn); isRelayed {
		return who
	}

	uid, err := peeruid.OfTCP(c)
	if _, isUnix := c.(*net.UnixConn); isUnix {
		uid, err = peeruid.Of(c)
	}
	if err != nil || uid < 0 {
		return who
	}

	who.User = strconv.Itoa(uid)
	if account, err := user.LookupId(who.User); err == nil {
		who.User = account.Username
	}
	return who
}

// PrincipalOf returns a string that is equal for connections with the same identity, such as a worker's and those of
// its tasks, even if they use different transports. The journal stores it, so its form must not change.
func PrincipalOf(c *wire.Conn) string {
	return principalOf(Identify(c.NetConn()), c.ByReference() || security.IsSameUser(c.NetConn()))
}

func principalOf(who admission.Authenticated, isSchedulersUser bool) string {
	switch {
	case who.Certificate != "":
		return "certificate " + who.Certificate
	case isSchedulersUser:
		return "scheduler"
	case who.User != "":
		return "user " + who.User
	case who.Host == "" || net.ParseIP(who.Host).IsLoopback():
		return "localhost"
	}
	return "host " + who.Host
}

// Describe returns a text such as "user ann on this machine".
func Describe(who admission.Authenticated) string {
	where := "this machine"
	if who.Host != "" && !net.ParseIP(who.Host).IsLoopback() {
		where = who.Host
	}

	switch {
	case who.Certificate != "":
		return "certificate " + strconv.Quote(who.Certificate) + " from " + where
	case who.User != "":
		return "user " + who.User + " on this machine"
	}
	return "a connection from " + where
}

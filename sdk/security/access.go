package security

import (
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/sdk/helper/peeruid"
)

// Access controls who may use a cluster component's servers, and holds the token with
// which the component authenticates to others.
//
// A connection is either authenticated, and can then run code on the cluster, or rejected.
// The only exception is that a scheduler lets holders of the [ReadOnlyToken] observe it.
type Access struct {
	options    Options
	lastReport atomic.Int64 // Unix time at which a rejection was last logged

	inspectToken sync.Once // sets readOnly
	readOnly     bool
}

// Access returns the access policy defined by o.
func (o Options) Access() *Access { return &Access{options: o} }

// Options returns the options that a was created from, or the zero value if a is nil.
func (a *Access) Options() Options {
	if a == nil {
		return Options{}
	}
	return a.options
}

// CheckToken reports whether text is this server's token. It is meant for HTTP requests,
// which cannot prove knowledge of the token without sending it.
func (a *Access) CheckToken(text string) bool {
	token, err := a.options.ReadOrCreateToken()
	return err == nil && subtle.ConstantTimeCompare([]byte(text), []byte(token)) == 1
}

// AuthenticatedConn is a connection whose transport knows whether it has authenticated
// the peer. A transport that relays traffic for others, such as a proxy, must return
// false, because the kernel would attribute that traffic to the current user.
type AuthenticatedConn interface {
	net.Conn
	PeerAuthenticated() bool
}

// AdmitsAll reports whether anyone who can connect may use the servers. A nil Access
// admits everyone.
func (a *Access) AdmitsAll() bool { return a == nil || a.options.AllowUnauthenticated }

// Authenticated reports whether an accepted connection may be used without proving the
// token, either because [IsAuthenticated] is true or because unauthenticated connections
// are allowed. A nil Access admits everyone.
func (a *Access) Authenticated(c net.Conn) bool {
	return a.AdmitsAll() || IsAuthenticated(c)
}

// IsAuthenticated reports whether the peer of an accepted connection presented a cluster
// certificate or is a local process of the current user. A TLS connection must have
// completed its handshake.
func IsAuthenticated(c net.Conn) bool {
	switch c := c.(type) {
	case AuthenticatedConn:
		return c.PeerAuthenticated()
	case interface{ ConnectionState() tls.ConnectionState }:
		if len(c.ConnectionState().VerifiedChains) > 0 {
			return true
		}
	}
	return IsSameUser(c)
}

// IsSameUser reports whether, according to the kernel, the peer of a Unix socket or TCP
// connection is a local process of the current user or root. Only Linux reports the owner
// of a TCP connection, and only Linux and macOS report the owner of a Unix socket.
// Elsewhere, the result is false.
func IsSameUser(c net.Conn) bool {
	uid, err := peerUser(c)
	return err == nil && peeruid.IsOwn(uid)
}

// MayRead reports whether an accepted connection may view the dashboard. Other local
// users may not, unless they are authenticated or unauthenticated connections are
// allowed. Remote peers may, since the server was deliberately given an address that they
// can reach.
func (a *Access) MayRead(c net.Conn) bool {
	if a.Authenticated(c) {
		return true
	}

	_, err := peerUser(c)
	return err != nil && !peeruid.IsLocal(c)
}

// WhyOwnUserIsUnknown returns a message suffix that explains why this process cannot
// recognize other processes of the same user. It returns "" if it can.
func WhyOwnUserIsUnknown() string {
	if !peeruid.IdentifiesTCP() {
		return "; this operating system does not identify the user of a TCP connection, " +
			"so your own programs need the token too"
	}
	if peeruid.IsOwn(os.Getuid()) {
		return ""
	}

	return fmt.Sprintf("; the current user cannot be identified "+
		"because UID %d is shared by all unmapped users in this user namespace: "+
		"run the cluster as a mapped user, for example with docker run --user 1000", os.Getuid())
}

func peerUser(c net.Conn) (int, error) {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return peeruid.OfTCP(c)
	}
	if !hasName(u.LocalAddr()) && !hasName(u.RemoteAddr()) {
		return 0, errPair
	}
	return peeruid.Of(c)
}

// errPair is returned for one end of a socket pair. Comm plugins use socket pairs to
// relay traffic from other peers.
var errPair = errors.New("cannot identify the peer of a socket pair")

// hasName reports whether a Unix socket is bound to a path, as a server's socket is.
func hasName(a net.Addr) bool { return a != nil && a.String() != "" && a.String() != "@" }

// reportInterval is the minimum time between logged rejections, so that unauthenticated
// peers cannot flood the log.
const reportInterval = time.Minute

// ShouldReport reports whether a rejection should be logged.
func (a *Access) ShouldReport() bool {
	now := time.Now().Unix()
	last := a.lastReport.Load()
	if now-last < int64(reportInterval/time.Second) {
		return false
	}
	return a.lastReport.CompareAndSwap(last, now)
}

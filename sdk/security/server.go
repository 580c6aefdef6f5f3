package security

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/gdask/gdask/sdk/helper/peeruid"
)

// CheckServer returns an *OtherUserError if c is connected to a local server that is not
// known to belong to the current user or root. Another user could have taken over the port
// of a stopped cluster in order to run code on workers that reconnect. A server with a
// cluster certificate is trusted. Remote servers are not checked: without TLS, the network
// is trusted.
//
// The server must already have sent data, because until then the kernel does not know who
// owns the socket.
func (a *Access) CheckServer(c net.Conn) error {
	if a == nil || a.options.AllowUnauthenticated {
		return nil
	}
	if known, ok := c.(AuthenticatedConn); ok && known.PeerAuthenticated() {
		return nil
	}

	uid, err := peerUser(c)
	if err == nil {
		if peeruid.IsOwn(uid) {
			return nil
		}
		return &OtherUserError{Server: c.RemoteAddr().String(), UID: uid}
	}
	if !peeruid.IsLocal(c) {
		return nil
	}

	// A closed socket has no owner to look up. Let the caller retry, since the next server at
	// this address may belong to this user.
	if isClosedByPeer(c) {
		return fmt.Errorf("server %s closed the connection during the handshake: %w", c.RemoteAddr(), io.EOF)
	}
	return &OtherUserError{Server: c.RemoteAddr().String(), UID: peeruid.Unknown}
}

// isClosedByPeer reports whether the other end has closed c. It may consume data, so c
// must not be used afterward.
func isClosedByPeer(c net.Conn) bool {
	_ = c.SetReadDeadline(time.Now().Add(100 * time.Millisecond)) // fails only if c is closed, and then so does Read
	_, err := c.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

// OtherUserError is returned when a client, worker or nanny connects to a server that
// belongs to another local user. Retrying does not help.
type OtherUserError struct {
	Server string // server address
	UID    int    // owner of the server; -1 if unknown
}

// Error implements error.
func (e *OtherUserError) Error() string {
	user := "an unknown user"
	if e.UID >= 0 {
		user = fmt.Sprintf("UID %d", e.UID)
	}

	return fmt.Sprintf("server %s is run by %s on this machine and did not prove that it knows your token; "+
		"your cluster may have stopped and another user may have taken its port. "+
		"If you trust that user, set %s to the cluster's token, or set allow-unauthenticated: true "+
		"(in Go: Security.AllowUnauthenticated) if the cluster requires no authentication", e.Server, user, TokenEnv)
}

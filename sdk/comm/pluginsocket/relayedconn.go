package pluginsocket

import (
	"errors"
	"net"
	"net/netip"
)

// connection returns the connection described by a, whose file descriptor is fd.
func (a *Answer) connection(fd int) (net.Conn, error) {
	if fd < 0 {
		return nil, errors.New("plugin did not send a connection")
	}

	c, err := connectionOf(fd)
	if err != nil || a.Connection == nil || !a.Connection.Relayed {
		return c, err
	}

	pair, ok := c.(*net.UnixConn)
	if !ok {
		err := errors.New("plugin sent a relayed connection that is not a unix socket")
		return nil, errors.Join(err, c.Close())
	}

	description := relayed{
		local:             parseAddress(a.Connection.Network, a.Connection.Local),
		remote:            parseAddress(a.Connection.Network, a.Connection.Remote),
		peerAuthenticated: a.Connection.PeerAuthenticated,
	}
	if a.Connection.HalfClose {
		return &relayedConn{UnixConn: pair, relayed: description}, nil
	}
	return &noHalfCloseConn{UnixConn: pair, relayed: description}, nil
}

// relayed holds the plugin's description of a relayed connection.
type relayed struct {
	local, remote     net.Addr
	peerAuthenticated bool
}

// PeerAuthenticated implements security.AuthenticatedConn.
func (r *relayed) PeerAuthenticated() bool { return r.peerAuthenticated }

// relayedConn is a relayed connection. It embeds the concrete socket type to retain
// vectored writes.
type relayedConn struct {
	*net.UnixConn
	relayed
}

// LocalAddr implements net.Conn.
func (c *relayedConn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *relayedConn) RemoteAddr() net.Addr { return c.remote }

// noHalfCloseConn is a relayed connection that does not support half-close.
type noHalfCloseConn struct {
	*net.UnixConn
	relayed
	noCloseWrite //nolint:unused // hides the socket's CloseWrite method
}

// noCloseWrite removes CloseWrite from the method set of noHalfCloseConn by making the selector
// ambiguous.
type noCloseWrite struct{} //nolint:unused // see noHalfCloseConn

// CloseWrite is never called.
func (noCloseWrite) CloseWrite() error { return errors.ErrUnsupported } //nolint:unused // see noHalfCloseConn

// LocalAddr implements net.Conn.
func (c *noHalfCloseConn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *noHalfCloseConn) RemoteAddr() net.Addr { return c.remote }

// parseAddress reconstructs an address of the plugin's connection. TCP addresses keep
// their type, since they are used to look up the local user at the other end.
func parseAddress(network, text string) net.Addr {
	if a, err := netip.ParseAddrPort(text); err == nil {
		switch network {
		case "tcp":
			return net.TCPAddrFromAddrPort(a)
		case "udp":
			return net.UDPAddrFromAddrPort(a)
		}
	}
	return connectionAddress{network: network, text: text}
}

// connectionAddress is an address exactly as reported by the plugin.
type connectionAddress struct{ network, text string }

// Network implements net.Addr.
func (a connectionAddress) Network() string { return a.network }

// String implements net.Addr.
func (a connectionAddress) String() string { return a.text }

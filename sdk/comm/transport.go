// Package comm is the API for writing comm protocols: [New] turns a [Protocol] into a
// plugin. It also provides gdask's built-in transports, Dask's address rules, and sets of
// transports keyed by scheme. Code outside a transport must not assume TCP, since a
// connection can be any net.Conn.
//
// See core/docs/plugins/write-a-protocol.md for a tutorial that goes from an empty directory to a
// cluster running your own protocol.
package comm

import (
	"context"
	"net"
)

// Transport creates connections for one scheme. It only moves bytes; package wire handles
// framing, the handshake and messages.
//
// Addresses passed to a transport do not include the scheme. All methods may be called
// concurrently.
type Transport interface {
	// Scheme returns the name that precedes "://" in addresses.
	Scheme() string

	// Listen binds to an address, such as "host:port" or a path. If the address is empty
	// or has port 0, the transport chooses one.
	Listen(ctx context.Context, address string) (net.Listener, error)

	// Dial connects to an address. It fails if ctx is done first.
	Dial(ctx context.Context, address string) (net.Conn, error)

	// Resolve returns the canonical form of an address, with any host name replaced by an
	// IP address, preferably IPv4. It returns an *AddressError if the address is
	// malformed.
	Resolve(ctx context.Context, address string) (string, error)

	// Contact returns the address that peers dial to reach a listener. For a listener on
	// all interfaces (0.0.0.0), this is an address that is reachable from other machines.
	Contact(bound net.Addr) (string, error)

	// Host returns the host part of an address. Peers with the same host are on the same
	// machine.
	Host(address string) string
}

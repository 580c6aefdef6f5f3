// Package comm is the API for writing comm protocols: [New] turns a [Protocol] into a
// plugin. It also provides gdask's built-in transports, Dask's address rules, and sets of
// transports keyed by scheme. Code outside a transport must not assume TCP, since a
// connection can be any net.Conn.
//
// See core/docs/plugins/write-a-protocol.md for a tutorial that goes from an empty directory to a
// cluster running your own protocol.
//
// # Plugin processes
//
// On each machine, a user's programs share one process for the same plugin and settings. gdask
// starts it on demand, and restarts it after a crash or for a reload. New connections can be
// refused during the restart, but connections that were handed over stay open. Over UDP, a client
// notices a crash only when its heartbeats time out, so the scheduler keeps its futures for at
// least 90 seconds.
//
// Python cannot use a protocol that is linked into a Go program. For tcp, tls, ws and wss, it uses
// Dask's implementation even if a plugin replaces them.
//
// # Message limits
//
// gdask rejects a message that exceeds one of these limits:
//
//   - Before authentication: 64 KiB in 16 frames, or 1 MiB on a Dask worker's TCP port.
//   - After authentication: 64 GiB in 67,108,864 frames, and 1 GiB without its large values.
//   - Nesting depth: 544 levels.
//   - With a Dask peer over ws or wss: 1,048,576 frames of up to 10 GB each.
//   - The response to a WebSocket upgrade, or a request or response on a plugin's socket: 1 MiB.
//
// After authentication, gdask reserves up to 256 MiB for a frame before its bytes arrive, and the
// rest once that is full.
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

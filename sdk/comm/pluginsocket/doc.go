// Package pluginsocket connects a user's processes to a comm plugin process. They request
// connections over a Unix socket and receive them as file descriptors. [Serve] implements
// the plugin side and [NewTransport] the client side. Protocols written in Go do not need
// to use either.
//
// # Plugins in other languages
//
// gdask starts the process like any other plugin. It calls the gRPC service
// gdask.plugin.v1.Plugin and then the Serve method of gdask.comm.v1.Comm, which carries
// the socket path. The plugin must listen there with mode 0600 and accept connections
// only from its own user and root.
//
// Each connection to the socket carries one request. A message is a 4-byte big-endian
// length followed by a JSON object of that length, at most 1 MiB. The client sends a
// [Request], and the plugin responds with [Answer] messages:
//
//   - info: the response describes the protocol. gdask also uses this as a health check.
//   - resolve, host: the response contains the address.
//   - dial: the response contains a connection.
//   - listen: the first response contains the bound address, and each later one an
//     accepted connection. When the client shuts down its writing side, the plugin closes
//     the listener and then this connection.
//   - use: there is no response. The open connection keeps the process running.
//
// A response that contains a connection has one file descriptor (SCM_RIGHTS) attached to
// its first byte. If the connection is a plain socket, the descriptor is that socket.
// Otherwise relayed is true, the descriptor is one end of a Unix socket pair, and the
// plugin copies bytes between the other end and the connection.
//
// Closing the connection to the socket before the response arrives cancels the request.
// The process exits once gdask has closed the lifeline and there are no socket
// connections or relayed connections left.
package pluginsocket

// Package websocket implements the ws and wss transports. Their connections start as HTTP
// requests, so they can pass through proxies and share a port with a web server.
//
// Two gdask peers negotiate the "gdask" subprotocol, in which the byte stream is carried
// in binary messages and message boundaries have no meaning. Any other peer is assumed to
// be Dask, which sends a message's frame count and then each frame as separate binary
// messages.
package websocket

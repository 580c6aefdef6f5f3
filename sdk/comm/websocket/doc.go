// Package websocket implements the ws and wss transports. Their connections start as HTTP
// requests, so they can pass through proxies and share a port with a web server.
//
// Two gdask peers negotiate the "gdask" subprotocol, in which the byte stream is carried
// in binary messages and message boundaries have no meaning. Any other peer is assumed to
// be Dask, which sends a message's frame count and then each frame as separate binary
// messages.
//
// github.com/gobwas/ws performs the handshake, encodes and validates frame headers, and
// masks payloads. This package does the buffering, because a net.Conn must remain usable
// after a deadline expires. The connections of coder/websocket and gorilla/websocket, and
// the writer of gobwas's wsutil, fail permanently after a timeout. Shielding them from
// deadlines with a pipe costs a copy and a goroutine switch for each read and write.
package websocket

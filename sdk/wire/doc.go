// Package wire implements the comm protocol of dask.distributed over any net.Conn:
// length-prefixed msgpack messages with out-of-band payload frames, a handshake, batched
// message streams, and request/reply calls.
//
// A server that cannot otherwise authenticate its peer includes 32 random bytes in its
// handshake as gdask-challenge. A gdask peer replies with a map of two fields:
// gdask-random, another 32 random bytes, and gdask-proof, the HMAC-SHA256, keyed with the
// cluster token, of the string "gdask: connect to a server\n", the challenge and the
// peer's random bytes. The server replies with a map whose gdask-verdict is "" if the
// proof is valid and an error message otherwise. The connection then proceeds normally.
// Python clients and workers authenticate the same way if the gdask_token package is
// installed. A scheduler sets gdask-wants-token in its handshake to indicate that it
// challenges unknown peers. A peer that it would not
// challenge can set gdask-wants-proof to receive gdask-challenge as the next message.
//
// Messages are typed structs with generated msgp code. Payloads that only the endpoints
// interpret (run specs, results, exceptions) are carried as [Opaque] values, whose frames
// are forwarded without being copied or decoded.
package wire

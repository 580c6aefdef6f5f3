// Package loop connects workers and clients to the scheduler's state. A single goroutine,
// the loop, owns that state, so it needs no locks. The state consists of the state
// machines in packages state and coord, the connected workers and clients, and the
// recorded events.
//
// Each connection has a reader goroutine that hands whole batches of messages to the
// loop, which responds with one write per destination. Channel operations and goroutine
// switches are therefore paid per batch, not per task.
package loop

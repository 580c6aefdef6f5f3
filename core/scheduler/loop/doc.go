// Package loop connects a [session.Session], which makes the scheduler's decisions, to sockets, the
// clock, the journal and scheduler plugins. A single goroutine, the loop, owns the session, so it needs
// no locks.
//
// Each connection has a reader goroutine that hands whole batches of messages to the
// loop, which responds with one write per destination. Channel operations and goroutine
// switches are therefore paid per batch, not per task.
package loop

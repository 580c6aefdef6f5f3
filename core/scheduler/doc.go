// Package scheduler implements the cluster scheduler, a server that speaks Dask's
// protocol with clients and workers.
//
// This package handles listening and shutdown. Package state decides where tasks run, and
// package coord implements locks and queues; both are pure state machines. Package session,
// which is pure too, connects them and tracks workers and clients. Package loop does its I/O,
// package requests handles RPCs, and package dashboard serves the web UI.
//
// # Restarts and shutdown
//
// The scheduler records what clients ask for in a journal (see package journal), and the
// next scheduler at the same address continues from it. Workers keep running their tasks
// in the meantime, and report what they hold when they reconnect.
//
// [Scheduler.Suspend] stops the scheduler for a restart. It differs from a crash only in
// that peers receive their pending messages and the last records are synced.
//
// [Scheduler.Close] tells the workers to exit and deletes the journal. It is called for
// "gdask stop", Admin.Shutdown, Dask's client.shutdown(), the idle timeout, and when a
// whole cluster closes.
//
// A Python task finishes only once the fire-and-forget tasks that it submitted are saved. Its client
// keeps 16 MiB of graphs for resubmission. Python futures that cannot be resubmitted, including those
// of other programs, fail with FutureCancelledError and the reason "lost-data".
//
// When the scheduler moves to a new address, a Go task that was waiting on its own client runs again. A
// Go lock holder that never reconnects keeps its locks for about 5 minutes.
//
// # Network faults
//
// Time for which the scheduler is paused counts toward no timeout. A worker's grace period is at least
// 30 seconds after a restart. A client's grace period starts about 30 seconds after its host vanishes.
//
// A worker is known to have exited if its nanny or cluster manager says so, or if a new process
// replaces it. Without a comm plugin, a refused connection also proves an exit.
//
// Behind a proxy or a comm plugin, the scheduler probes the worker's address instead of its connection.
// If that address is unreachable, a suspended worker counts as absent. If the address is itself a proxy
// or a Unix socket, a lost host counts as busy.
//
// A new worker that waits for its name fails when the name's owner sends a message, or 45 seconds after
// the grace period. If either is a Dask worker, it fails immediately.
//
// Requests treat an absent worker as follows:
//
//   - run waits. It never runs twice, so it fails if the connection breaks or the worker is removed.
//   - Uploads and plugin changes wait. If the worker is removed, they return an error but still take
//     effect.
//   - Broadcasts, replication, drains and rolling restarts wait. A scheduler restart cancels a drain.
//   - Restarts, shutdown, logs, call stacks and dumps proceed, and name the workers that they missed.
//   - Profiles, and a Go client's versions and stories, omit the worker.
//
// In a large cluster, a worker may miss two heartbeats even if worker-ttl is shorter. With fewer than
// three open files per worker, heartbeats have to reconnect. Above 100 workers, a removal is announced
// only to workers that use the removed worker's results, actors or shuffles. Other requests to its host
// wait for the TCP timeout.
//
// Blocking any of the handlers gdask_relay, proxy, broadcast, gather and scatter disables the relay.
// With programs.senders set to nobody, nothing is relayed to workers with --runtimes=go, because they
// may not enforce that setting.
package scheduler

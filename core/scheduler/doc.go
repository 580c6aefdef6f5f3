// Package scheduler implements the cluster scheduler, a server that speaks Dask's
// protocol with clients and workers.
//
// This package handles listening and shutdown. Package state decides where tasks run, and
// package coord implements locks and queues; both are pure state machines. Package loop
// connects them to workers and clients, package requests handles RPCs, and package
// dashboard serves the web UI.
//
// # Restarts and shutdown
//
// [Scheduler.Close] tells the workers to exit. It is called for "gdask stop",
// Admin.Shutdown, Dask's client.shutdown(), the idle timeout, and when a whole cluster
// closes.
//
// [Scheduler.Suspend] prepares a restart instead. Peers receive their pending messages,
// are disconnected, and wait for the next scheduler at the same address; workers wait for
// up to their DeathTimeout. Clients resend only unconfirmed messages, so tasks, locks,
// queues, datasets, plugins and accepted programs are saved to a file (see package
// statefile). A request that received no reply was not handled, so clients repeat it to
// the next scheduler even if it is not idempotent.
//
// The next scheduler lists the workers as away until they reconnect. Their results count
// as available in the meantime, since other workers can still copy them. A task that was
// running while the scheduler was down runs again. The history, task streams, logs,
// events and duration estimates are reset.
package scheduler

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
package scheduler

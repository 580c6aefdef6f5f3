// Package delivery transfers programs from clients to the workers that need them.
//
// A worker requests a task's program from the scheduler. The scheduler asks its clients,
// and a client that has the program responds with an offer that lists the executables. A
// client on the scheduler's host copies the executable directly into their shared store;
// other clients upload it in chunks. The worker then downloads it from the scheduler into
// its own store, unless they share one.
//
// When more than two hosts download a file, the scheduler names a peer for each further one, so
// that they form a tree in which chunks are passed on as they arrive; see [Peers]. A host whose
// peer fails asks the scheduler for another, and finally for the chunks themselves.
//
// Workers that are already running the program skip all of this.
//
// Worker plugins reach a cluster's jobs the same way, except that they come from the
// scheduler's machine instead of a client.
package delivery

// Package state implements the worker's state machine. A [Machine] consumes events and
// produces instructions: tasks to run, values to fetch or spill, and messages to send. It
// performs no I/O, reads no clock and starts no goroutines, so tests can drive it without
// a worker. A Machine is not safe for concurrent use.
//
// Task states are the same as in a Dask worker, with these differences:
//
//   - A task's inputs are dropped when it finishes rather than when it is forgotten.
//   - A task waiting for one resource does not block tasks that need a different one.
//   - If the same generation of a cancelled task is needed again while still running, its
//     result is used if it succeeds. Otherwise the task is rerun.
//   - Tasks may have a timeout. A function that ignores it is tracked as an [Overdue].
//   - A task starts only after room was made for the memory that its prefix needed before.
//     While it waits for that, less urgent tasks that fit may pass it.
package state

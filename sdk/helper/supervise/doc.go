// Package supervise keeps a child process, such as a worker, plugin or program host,
// running. It kills a process that stays suspended, restarts it with exponential backoff
// after an unexpected exit, and gives up if it exits too often.
//
// Each [Supervisor] does this in a single goroutine. Other goroutines send it requests
// (Stop, Kill, Restart) and read snapshots, so no lock is held during a call to the
// process.
//
// The supervisor reacts to process exits, while components such as the scheduler react to
// lost connections. Neither calls the other.
//
// [StopProcess] and [WaitFrozen] can also be used without a Supervisor.
package supervise

package worker

import "context"

// A Handle represents a worker started and supervised by this process. It remains valid
// if the worker's process dies and is replaced.
type Handle interface {
	Name() string

	// Address returns the contact address of the current worker process.
	Address() string

	// Pid returns the worker's process ID. For an in-process worker, this is the ID of
	// the calling process.
	Pid() int

	// Stop hands off the worker's data and shuts the worker down. If its process is still
	// running when ctx is done, it is killed. Stop may be called more than once.
	Stop(ctx context.Context, reason string) error

	// Done returns a channel that is closed once the worker has exited and will not be
	// restarted.
	Done() <-chan struct{}

	// Err returns the error that caused the worker to exit, or nil if it was asked to stop.
	Err() error
}

// An ExitReport is a supervisor's account of a worker process that has exited or is about to.
// A program that starts a cluster receives it through Plugins.OnExit of its cluster.LocalOptions.
type ExitReport struct {
	Class    string   // worker class
	Address  string   // worker's contact address, or "" if it exited before it had one
	Pid      int      // 0 if no process was started
	Code     int      // exit code, or -1 if killed by a signal
	Signal   string   // name of the signal, if any
	OOM      bool     // evidence suggests the process ran out of memory
	LastLog  []string // last lines of stderr, oldest first
	Ending   bool     // the process is still being terminated; another report may follow
	Expected bool     // the exit was requested or the work was done, so no task is at fault
	Cause    string   // why the supervisor killed the process; "" if it did not or the fields above explain it
	Reason   string   // optional one-word cause, such as "frozen" or "panic"
}

package plugins

import (
	"context"

	"github.com/gdask/gdask/sdk/helper/supervise"
	"github.com/gdask/gdask/sdk/worker"
	"github.com/gdask/gdask/sdk/worker/hosting"
)

// supervisedWorker is the handle of a worker that runs in a separate process. After a
// restart, it reports the new process's address and ID.
type supervisedWorker struct {
	supervisor *supervise.Supervisor
	name       string
}

var (
	_ worker.Handle     = (*supervisedWorker)(nil)
	_ hosting.Restarter = (*supervisedWorker)(nil)
)

// Name returns the worker's name, or its address if it is unnamed.
func (w *supervisedWorker) Name() string {
	if w.name == "" {
		return w.Address()
	}
	return w.name
}

// Address returns the current worker's contact address.
func (w *supervisedWorker) Address() string { return w.supervisor.Snapshot().Address }

// Pid returns the current process ID.
func (w *supervisedWorker) Pid() int { return w.supervisor.Snapshot().Pid }

// Restart restarts the process and waits until the new worker has joined.
func (w *supervisedWorker) Restart(ctx context.Context, reason string) error {
	return w.supervisor.Restart(ctx, reason)
}

// Stop stops the worker and its process, waiting until ctx is done.
func (w *supervisedWorker) Stop(ctx context.Context, reason string) error {
	return w.supervisor.Stop(ctx, reason)
}

// Done returns a channel that is closed when the worker has permanently exited.
func (w *supervisedWorker) Done() <-chan struct{} { return w.supervisor.Done() }

// Err returns the reason for the exit once Done is closed.
func (w *supervisedWorker) Err() error {
	select {
	case <-w.supervisor.Done():
		return w.supervisor.Err()
	default:
		return nil
	}
}

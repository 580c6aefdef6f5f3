// Package workerplugin implements the client side of the worker plugin protocol.
package workerplugin

import (
	"context"
	"sync"

	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/process"
	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker"
)

// Process is a plugin process that runs one worker. It implements supervise.Instance.
type Process struct {
	*launch.Process
	id         string // the worker's ID
	address    string // the worker's contact address
	stopWatch  context.CancelFunc
	watcher    sync.WaitGroup
	workerDone chan struct{}
	workerErr  error // set before workerDone is closed
}

// StartWorker asks a configured plugin to start a worker, and waits until the worker has
// joined the scheduler. ctx applies only to startup. On failure, p is left running and
// the error is a *process.StartError.
func StartWorker(ctx context.Context, p *launch.Process, o worker.StartOptions) (*Process, error) {
	request, err := workerv1.NewStartRequest(o)
	if err != nil {
		return nil, p.StartFailed(ctx, process.ReasonStart, err)
	}

	client := workerv1.NewWorkerClient(p.Conn())
	started, err := client.Start(ctx, request)
	if err != nil {
		return nil, p.StartFailed(ctx, process.ReasonStart, err)
	}

	w := &Process{Process: p, id: started.Id, address: started.Address, workerDone: make(chan struct{})}
	watchCtx, cancel := context.WithCancel(context.Background())
	w.stopWatch = cancel

	watched := make(chan struct{})
	w.watcher.Go(func() { w.watch(watchCtx, client, watched) })

	select { // the plugin delays its exit only for watches already established
	case <-watched:
	case <-ctx.Done():
	}
	return w, nil
}

// watch waits for the worker to exit. It closes watched after the plugin's first
// response. If the stream breaks, the process has exited or is frozen, and the supervisor
// detects that itself.
func (w *Process) watch(ctx context.Context, client workerv1.WorkerClient, watched chan struct{}) {
	markWatched := sync.OnceFunc(func() { close(watched) })
	defer markWatched()

	stream, err := client.Watch(ctx, &workerv1.WatchRequest{})
	if err != nil {
		return
	}

	present := false
	for {
		event, err := stream.Recv()
		markWatched()
		if err != nil {
			return
		}

		info := event.GetWorker()
		isThisWorker := info.GetId() == w.id
		present = present || isThisWorker

		// A worker that is missing from the snapshot exited before the watch started.
		missing := event.GetSnapshotEnd() && !present
		exited := isThisWorker && info.GetState() == workerv1.WorkerState_WORKER_STATE_EXITED
		if exited || missing {
			w.workerErr = w.Redactor().Error(errorOf(info))
			close(w.workerDone)
			return
		}
	}
}

// Address returns the worker's contact address.
func (w *Process) Address() string { return w.address }

// WorkDone returns a channel that is closed if the worker exits while its process is
// still running.
func (w *Process) WorkDone() <-chan struct{} { return w.workerDone }

// WorkErr returns the worker's error once WorkDone is closed, or nil after a requested stop.
func (w *Process) WorkErr() error { return w.workerErr }

// Close kills the process group if it is still running and releases all resources. It is
// safe to call more than once.
func (w *Process) Close() {
	w.stopWatch()
	w.Process.Close()
	w.watcher.Wait()
}

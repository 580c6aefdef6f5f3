package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
	"github.com/gdask/gdask/sdk/worker"
)

// lateStopTimeout limits the time to stop a worker that joined after its start was cancelled.
const lateStopTimeout = 10 * time.Second

// A Starter starts a worker and returns once it has joined the scheduler. The context
// applies only to startup.
type Starter func(ctx context.Context, o worker.StartOptions) (Running, error)

// Running is a worker that has joined the scheduler.
type Running interface {
	worker.Handle

	// Drain retires the worker and waits for it to exit.
	Drain(ctx context.Context) error
}

// WorkerServer implements the gdask.worker.v1.Worker service.
type WorkerServer struct {
	workerv1.UnimplementedWorkerServer
	start Starter
	table *workerTable
}

// NewWorkerServer returns a server that uses start to start workers.
func NewWorkerServer(start Starter) *WorkerServer {
	return &WorkerServer{start: start, table: new(workerTable)}
}

// Start starts a worker and returns once it has joined the scheduler. Startup is aborted
// if the plugin shuts down or gdask cancels the call.
func (w *WorkerServer) Start(ctx context.Context, r *workerv1.StartRequest) (*workerv1.StartResponse, error) {
	if r.Scheduler == "" {
		return nil, failure(codes.InvalidArgument, ReasonStart, errors.New("start: missing scheduler address"))
	}

	options, err := r.StartOptions()
	if err != nil {
		return nil, failure(codes.InvalidArgument, ReasonStart, err)
	}

	joinCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	entry, err := w.table.add(r.Name, cancel)
	if err != nil {
		return nil, failure(codes.Unavailable, ReasonClosing, err)
	}
	defer w.table.failUnfinished(entry) // in case the class panics

	run, err := w.start(joinCtx, options)
	if err != nil {
		w.table.setExited(entry, err)
		if errors.Is(context.Cause(joinCtx), errClosing) {
			return nil, failure(codes.Unavailable, ReasonClosing, errClosing)
		}
		return nil, failure(codes.FailedPrecondition, ReasonStart, err)
	}

	if err := w.table.setJoined(entry, run); err != nil {
		stopErr := w.stopLate(ctx, run)
		return nil, failure(codes.Unavailable, ReasonClosing, errors.Join(err, stopErr))
	}

	// If the call was cancelled, gdask will not get the response, and the worker would be orphaned.
	if err := ctx.Err(); err != nil {
		stopErr := w.stopLate(ctx, run)
		return nil, failure(codes.Canceled, ReasonStart, errors.Join(err, stopErr))
	}

	return &workerv1.StartResponse{Id: entry.id, Address: run.Address(), Name: run.Name()}, nil
}

// stopLate stops a worker that joined after its start was cancelled, even if ctx is
// already done.
func (w *WorkerServer) stopLate(ctx context.Context, run Running) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lateStopTimeout)
	defer cancel()
	return run.Stop(ctx, "joined too late")
}

// Watch sends the state of each worker, followed by every change, until gdask cancels the
// call or the plugin shuts down. A slow reader may miss intermediate states, but never
// the final one.
func (w *WorkerServer) Watch(_ *workerv1.WatchRequest, out grpc.ServerStreamingServer[workerv1.WatchResponse]) error {
	removeWatcher := w.table.addWatcher()
	defer removeWatcher()

	seen := make(map[string]workerv1.WorkerState)
	for first := true; ; first = false {
		infos, changed, closed := w.table.snapshot()
		for _, info := range infos {
			if seen[info.Id] == info.State {
				continue
			}
			seen[info.Id] = info.State
			if err := out.Send(&workerv1.WatchResponse{Worker: info}); err != nil {
				return err
			}
		}

		if first {
			if err := out.Send(&workerv1.WatchResponse{SnapshotEnd: true}); err != nil {
				return err
			}
		}

		if closed {
			return nil
		}

		select {
		case <-changed:
		case <-out.Context().Done():
			return nil
		}
	}
}

// Drain retires a worker and waits for it to exit.
func (w *WorkerServer) Drain(ctx context.Context, r *workerv1.DrainRequest) (*workerv1.DrainResponse, error) {
	entry := w.table.find(r.Id)
	if entry == nil {
		return nil, failure(codes.NotFound, ReasonNotFound, fmt.Errorf("drain: no worker %q in this process", r.Id))
	}

	ctx, cancel := withTimeoutMs(ctx, r.TimeoutMs)
	defer cancel()

	w.table.setState(entry, workerv1.WorkerState_WORKER_STATE_DRAINING)
	if err := entry.worker.Drain(ctx); err != nil {
		return nil, failure(codes.Aborted, ReasonStop, err)
	}

	w.table.markExitedIfDone(entry)
	return &workerv1.DrainResponse{}, nil
}

// Stop stops a worker. An unknown ID is not an error, because that worker has already exited.
func (w *WorkerServer) Stop(ctx context.Context, r *workerv1.StopRequest) (*workerv1.StopResponse, error) {
	entry := w.table.find(r.Id)
	if entry == nil {
		return &workerv1.StopResponse{}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, time.Duration(r.TimeoutMs)*time.Millisecond)
	defer cancel()

	if err := entry.worker.Stop(ctx, r.Reason); err != nil {
		return nil, failure(codes.Aborted, ReasonStop, err)
	}

	w.table.markExitedIfDone(entry)
	return &workerv1.StopResponse{}, nil
}

// List returns the workers that have not exited.
func (w *WorkerServer) List(context.Context, *workerv1.ListRequest) (*workerv1.ListResponse, error) {
	infos, _, _ := w.table.snapshot()
	out := &workerv1.ListResponse{}
	for _, info := range infos {
		if info.State != workerv1.WorkerState_WORKER_STATE_EXITED {
			out.Workers = append(out.Workers, info)
		}
	}
	return out, nil
}

// StopAll stops all workers and rejects new ones.
func (w *WorkerServer) StopAll(ctx context.Context, reason string) error {
	return w.table.stopAll(ctx, reason)
}

// withTimeoutMs returns ctx with a timeout of ms milliseconds, or no timeout if ms is 0.
func withTimeoutMs(ctx context.Context, ms int64) (context.Context, context.CancelFunc) {
	if ms <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, time.Duration(ms)*time.Millisecond)
}

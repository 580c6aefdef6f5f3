package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/gdask/gdask/sdk/clustermanager"
	clusterv1 "github.com/gdask/gdask/sdk/proto/gdask/cluster/v1"
)

// ClusterServer implements the gdask.cluster.v1.Cluster service.
type ClusterServer struct {
	clusterv1.UnimplementedClusterServer
	class *clustermanager.Class

	mu      sync.Mutex // guards the fields below
	manager clustermanager.Manager
	stopped bool
}

// NewClusterServer returns a server for the class's cluster manager.
func NewClusterServer(class *clustermanager.Class) *ClusterServer {
	return &ClusterServer{class: class}
}

// get returns the manager, creating it on first use.
func (c *ClusterServer) get() (clustermanager.Manager, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stopped {
		return nil, failure(codes.Unavailable, ReasonClosing, errClosing)
	}

	if c.manager == nil {
		m, err := c.class.Manager()
		if err != nil {
			return nil, failure(codes.InvalidArgument, ReasonConfig, err)
		}

		if p, ok := m.(clustermanager.OutputPrinter); ok {
			p.PrintTo(os.Stderr)
		}
		c.manager = m
	}

	return c.manager, nil
}

// optional returns the manager as the optional interface T, or an error if it does not
// implement T.
func optional[T any](c *ClusterServer, what string) (T, error) {
	m, err := c.get()
	t, ok := m.(T)
	if err == nil && !ok {
		err = unsupported(what)
	}
	return t, err
}

func unsupported(what string) error {
	return failure(codes.Unimplemented, ReasonUnsupported, fmt.Errorf("the cluster manager does not support %s", what))
}

// toResponse returns response, or converts the manager's error to a gRPC error.
func toResponse[T any](response T, err error) (T, error) {
	var zero T
	switch {
	case err == nil:
		return response, nil
	case errors.Is(err, errors.ErrUnsupported):
		return zero, failure(codes.Unimplemented, ReasonUnsupported, err)
	}
	return zero, failure(codes.Aborted, ReasonManager, err)
}

// Submit starts jobs.
func (c *ClusterServer) Submit(ctx context.Context, r *clusterv1.SubmitRequest) (*clusterv1.SubmitResponse, error) {
	m, err := c.get()
	if err != nil {
		return nil, err
	}

	jobs := make([]clustermanager.Job, len(r.Jobs))
	for i, j := range r.Jobs {
		jobs[i] = j.Value()
	}

	err = m.Submit(ctx, r.Pool.Value(), jobs)
	return toResponse(&clusterv1.SubmitResponse{}, err)
}

// List returns the jobs in a pool.
func (c *ClusterServer) List(ctx context.Context, r *clusterv1.ListRequest) (*clusterv1.ListResponse, error) {
	m, err := c.get()
	if err != nil {
		return nil, err
	}

	jobs, err := m.List(ctx, r.Pool)
	out := &clusterv1.ListResponse{}
	for _, j := range jobs {
		out.Jobs = append(out.Jobs, clusterv1.NewJobStatus(j))
	}
	return toResponse(out, err)
}

// Cancel cancels jobs.
func (c *ClusterServer) Cancel(ctx context.Context, r *clusterv1.CancelRequest) (*clusterv1.CancelResponse, error) {
	m, err := c.get()
	if err != nil {
		return nil, err
	}

	err = m.Cancel(ctx, r.Pool, r.Jobs, time.Duration(r.GraceMs)*time.Millisecond)
	return toResponse(&clusterv1.CancelResponse{}, err)
}

// Check verifies that the underlying system would accept the pool's jobs.
func (c *ClusterServer) Check(ctx context.Context, r *clusterv1.CheckRequest) (*clusterv1.CheckResponse, error) {
	m, err := optional[clustermanager.Checker](c, "check")
	if err != nil {
		return nil, err
	}

	err = m.Check(ctx, r.Pool.Value())
	return toResponse(&clusterv1.CheckResponse{}, err)
}

// Render returns the script or manifest that would be submitted for a job.
func (c *ClusterServer) Render(ctx context.Context, r *clusterv1.RenderRequest) (*clusterv1.RenderResponse, error) {
	m, err := optional[clustermanager.Renderer](c, "rendering a script or manifest")
	if err != nil {
		return nil, err
	}
	text, err := m.Render(ctx, r.Pool.Value(), r.Job.Value())
	return toResponse(&clusterv1.RenderResponse{Text: text}, err)
}

// Logs returns the last lines of a job's output.
func (c *ClusterServer) Logs(ctx context.Context, r *clusterv1.LogsRequest) (*clusterv1.LogsResponse, error) {
	m, err := optional[clustermanager.LogReader](c, "job logs")
	if err != nil {
		return nil, err
	}
	lines, err := m.Logs(ctx, r.Pool, r.Job, int(r.Lines))
	return toResponse(&clusterv1.LogsResponse{Lines: lines}, err)
}

// Watch sends a message whenever the result of List may have changed.
func (c *ClusterServer) Watch(_ *clusterv1.WatchRequest, out grpc.ServerStreamingServer[clusterv1.WatchResponse]) error {
	m, err := optional[clustermanager.Watcher](c, "watching for changes")
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()

	changed := make(chan struct{}, 1)
	watchErr := make(chan error, 1)
	go func() {
		defer func() {
			if p := recover(); p != nil {
				watchErr <- panicError(p)
			}
		}()

		watchErr <- m.Watch(ctx, func() {
			select {
			case changed <- struct{}{}:
			default: // a notification is already pending
			}
		})
	}()

	for {
		select {
		case <-changed:
			if err := out.Send(&clusterv1.WatchResponse{}); err != nil {
				cancel()
				return errors.Join(err, <-watchErr)
			}
		case err := <-watchErr:
			if ctx.Err() != nil {
				return nil
			}
			_, err = toResponse(struct{}{}, err)
			return err
		}
	}
}

// StopAll closes the manager.
func (c *ClusterServer) StopAll(ctx context.Context, _ string) error {
	c.mu.Lock()
	m := c.manager
	c.stopped = true
	c.mu.Unlock()

	if closer, ok := m.(clustermanager.Closer); ok {
		return closer.Close(ctx)
	}
	return nil
}

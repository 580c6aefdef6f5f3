package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc/codes"

	workerv1 "github.com/gdask/gdask/sdk/proto/gdask/worker/v1"
)

// LayerServer implements the gdask.worker.v1.Layer service.
type LayerServer struct {
	workerv1.UnimplementedLayerServer
	serve func(ctx context.Context, conn net.Conn) error

	mu         sync.Mutex
	stopped    bool
	listener   net.Listener // nil until Listen is called
	disconnect context.CancelFunc
	done       chan struct{} // closed when the layer has finished
}

// NewLayerServer returns a server that passes the engine's connection to serve.
func NewLayerServer(serve func(ctx context.Context, conn net.Conn) error) *LayerServer {
	return &LayerServer{serve: serve, done: make(chan struct{})}
}

// Listen starts waiting for the engine.
func (s *LayerServer) Listen(ctx context.Context, _ *workerv1.ListenRequest) (*workerv1.ListenResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	dir := os.Getenv(plugin.EnvUnixSocketDir)
	switch {
	case s.stopped:
		return nil, failure(codes.Unavailable, ReasonClosing, errClosing)
	case s.listener != nil:
		return nil, failure(codes.FailedPrecondition, ReasonStart, errors.New("listen: this process is already a layer"))
	case dir == "":
		return nil, failure(codes.FailedPrecondition, ReasonStart, fmt.Errorf("listen: %s is not set", plugin.EnvUnixSocketDir))
	}

	var config net.ListenConfig
	path := filepath.Join(dir, "layer")
	listener, err := config.Listen(ctx, "unix", path)
	if err != nil {
		return nil, failure(codes.FailedPrecondition, ReasonStart, err)
	}

	ctx, s.disconnect = context.WithCancel(context.WithoutCancel(ctx))
	s.listener = listener
	go s.run(ctx, listener) // Stop waits for it

	return &workerv1.ListenResponse{Socket: path}, nil
}

func (s *LayerServer) run(ctx context.Context, listener net.Listener) {
	defer close(s.done)

	conn, err := listener.Accept()
	_ = listener.Close() // removes the socket, so that tasks cannot connect
	if err != nil {
		return
	}

	if err := s.serve(ctx, conn); err != nil {
		fmt.Fprintln(os.Stderr, err) // the worker's output; its engine is gone
	}
}

// Stop waits for the engine to disconnect. A signal to the whole job reaches both processes,
// and the engine needs its layers while it hands off its work.
func (s *LayerServer) Stop(ctx context.Context) error {
	s.mu.Lock()
	s.stopped = true
	listener := s.listener
	s.mu.Unlock()

	if listener == nil {
		return nil
	}

	_ = listener.Close() // in case no engine came
	defer s.disconnect()

	select {
	case <-s.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the layer is still in use by its worker: %w", context.Cause(ctx))
	}
}

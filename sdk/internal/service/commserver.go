package service

import (
	"context"
	"errors"
	"sync"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	commv1 "github.com/gdask/gdask/sdk/proto/gdask/comm/v1"
)

// CommServer implements the gdask.comm.v1.Comm service.
type CommServer struct {
	commv1.UnimplementedCommServer
	class  *comm.Class
	logger hclog.Logger

	mu      sync.Mutex // guards the fields below
	socket  *pluginsocket.Server
	stopped bool
}

// NewCommServer returns a server for the class's protocol.
func NewCommServer(class *comm.Class) *CommServer {
	return &CommServer{class: class, logger: hclog.NewNullLogger()}
}

// SetLogger sets the logger for connection failures. It must be called before Serve.
func (c *CommServer) SetLogger(l hclog.Logger) { c.logger = l }

// Serve creates the socket through which other processes obtain connections.
func (c *CommServer) Serve(_ context.Context, r *commv1.ServeRequest) (*commv1.ServeResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stopped {
		return nil, failure(codes.Unavailable, ReasonClosing, errClosing)
	}
	if c.socket != nil {
		return nil, failure(codes.FailedPrecondition, ReasonStart, errors.New("the plugin is already serving a socket"))
	}

	protocol, err := c.class.Protocol()
	if err != nil {
		return nil, failure(codes.InvalidArgument, ReasonConfig, err)
	}

	c.socket, err = pluginsocket.Serve(r.Socket, c.class.Name(), protocol, c.logger)
	if err != nil {
		return nil, failure(codes.FailedPrecondition, ReasonStart, err)
	}
	return &commv1.ServeResponse{}, nil
}

// AwaitUnused blocks until the protocol is no longer in use.
func (c *CommServer) AwaitUnused() {
	c.mu.Lock()
	socket := c.socket
	if socket == nil {
		c.stopped = true
	}
	c.mu.Unlock()

	if socket != nil {
		socket.AwaitUnused(context.Background())
	}
}

// StopAll closes the socket and everything created through it, except for connections
// that were handed off.
func (c *CommServer) StopAll(ctx context.Context, _ string) error {
	c.mu.Lock()
	c.stopped = true
	socket := c.socket
	c.mu.Unlock()

	if socket == nil {
		return nil
	}
	return socket.Close(ctx)
}

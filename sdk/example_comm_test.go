package sdk_test

import (
	"context"
	"net"
	"time"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
)

// delayed is a TCP protocol that simulates distant machines. Users set its fields under
// plugins.comm.delayed.config.
type delayed struct {
	Delay time.Duration `json:"delay" default:"50ms" doc:"time that each connection takes longer"`
}

func (d *delayed) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

func (d *delayed) Dial(ctx context.Context, address string) (net.Conn, error) {
	select {
	case <-time.After(d.Delay):
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// This is the main function of a comm plugin whose executable is named
// gdask-plugin-comm-delayed.
func ExampleServe_commProtocol() {
	sdk.Serve(comm.New("delayed", func(cfg *delayed) (comm.Protocol, error) { return cfg, nil }))
}

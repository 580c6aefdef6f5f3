// Command gdask-plugin-comm-named is a comm protocol for test_comm_plugins.py. Its addresses are
// the names of Unix sockets in a directory, which must be configured.
package main

import (
	"context"
	"crypto/rand"
	"net"
	"path/filepath"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
)

type protocol struct {
	Directory string `json:"directory" doc:"directory of the sockets"`
}

func (p *protocol) Listen(ctx context.Context, address string) (net.Listener, error) {
	if address == "" {
		address = rand.Text()[:8]
	}
	return comm.Unix().Listen(ctx, filepath.Join(p.Directory, filepath.Base(address)))
}

func (p *protocol) Dial(ctx context.Context, address string) (net.Conn, error) {
	return comm.Unix().Dial(ctx, filepath.Join(p.Directory, address))
}

func (*protocol) Resolve(_ context.Context, address string) (string, error) { return address, nil }

func (*protocol) Contact(bound net.Addr) (string, error) { return filepath.Base(bound.String()), nil }

func (*protocol) Host(string) string { return "here" }

func build(p *protocol) (comm.Protocol, error) {
	if p.Directory == "" {
		return nil, sdk.FieldErrorf("directory", "is required")
	}
	return p, nil
}

func main() { sdk.Serve(comm.New("named", build)) }

// Command gdask-plugin-comm-quic is a comm protocol that carries a cluster's connections
// over QUIC. It is a separate Go module.
package main

import (
	"context"
	"net"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
)

// protocol holds the plugin's configuration and implements comm.Protocol.
type protocol struct {
	IdleTimeout time.Duration `json:"idle_timeout" default:"30s" doc:"how long a peer may be unresponsive before the connection is closed"`
}

func (p *protocol) config() *quic.Config {
	return &quic.Config{MaxIdleTimeout: p.IdleTimeout, KeepAlivePeriod: p.IdleTimeout / 3}
}

// Encrypted returns true, which allows the protocol in clusters that require encryption.
func (p *protocol) Encrypted() bool { return true }

// Listen implements comm.Protocol.
func (p *protocol) Listen(ctx context.Context, address string) (net.Listener, error) {
	certificates, err := tlsConfig(ctx)
	if err != nil {
		return nil, err
	}

	l, err := quic.ListenAddr(address, certificates.Server, p.config())
	if err != nil {
		return nil, err
	}
	return newListener(l), nil
}

// Dial implements comm.Protocol.
func (p *protocol) Dial(ctx context.Context, address string) (net.Conn, error) {
	certificates, err := tlsConfig(ctx)
	if err != nil {
		return nil, err
	}

	q, err := quic.DialAddr(ctx, address, certificates.Client, p.config())
	if err != nil {
		return nil, err
	}

	stream, err := q.OpenStreamSync(ctx)
	if err == nil {
		_, err = stream.Write([]byte{0}) // see acceptStream
	}
	if err != nil {
		_ = q.CloseWithError(0, "")
		return nil, err
	}
	return &connection{stream: stream, quic: q, unverified: comm.Certificates(ctx) == nil}, nil
}

func main() {
	sdk.Serve(comm.New("quic", func(p *protocol) (comm.Protocol, error) { return p, nil }, comm.Version("0.1.0")))
}

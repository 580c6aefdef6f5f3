package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/builtin/all"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// protocolSize is the number of bytes that the protocols workload sends over each connection.
const protocolSize = 500_000_000

// closePluginsTimeout is how long comm plugin processes have to exit.
const closePluginsTimeout = 10 * time.Second

// protocol is a connection type to benchmark.
type protocol struct {
	name    string
	set     *comm.Set // nil for a plain TCP connection
	address string    // listen address
}

// protocols compares connections within this process: plain Go connections, the builtin
// protocols, and the same protocols run in a plugin process. A plugin process hands TCP
// connections over and relays the bytes of other protocols.
func (r *benchmark) protocols() (err error) {
	base, err := all.Transports()
	if err != nil {
		return err
	}

	asPlugins := map[string]plugins.ProtocolSettings{"tcp": {Run: plugins.RunProcess}, "tls": {Run: plugins.RunProcess}}
	c, err := plugins.NewCommPlugins(plugins.Settings{
		Transports: base,
		Protocols:  asPlugins,
		Logger:     hclog.NewNullLogger(),
	})
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), closePluginsTimeout)
		defer cancel()
		err = errors.Join(err, c.Close(ctx))
	}()

	certificates, err := security.Temporary()
	if err != nil {
		return err
	}
	certificates.RequireEncryption = false

	builtin, builtinErr := base.WithSecurity(certificates, security.Scheduler)
	viaPlugin, pluginErr := c.Transports().WithSecurity(certificates, security.Scheduler)
	if err := errors.Join(builtinErr, pluginErr); err != nil {
		return err
	}

	const tcp, tls = "tcp://127.0.0.1:0", "tls://127.0.0.1:0"
	all := []protocol{
		{name: "raw TCP"},
		{name: "tcp", set: builtin, address: tcp},
		{name: "tcp handed over", set: viaPlugin, address: tcp},
		{name: "tls", set: builtin, address: tls},
		{name: "tls relayed", set: viaPlugin, address: tls},
		{name: "ws", set: builtin, address: "ws://127.0.0.1:0"},
	}
	if _, err := c.Resolve("quic"); err == nil {
		all = append(all, protocol{name: "quic", set: viaPlugin, address: "quic://127.0.0.1:0"})
	}
	return r.compareProtocols(all)
}

// compareProtocols measures the protocols in turn.
func (r *benchmark) compareProtocols(all []protocol) error {
	metrics := make([]samples, len(all))
	for i, p := range all {
		metrics[i] = samples{metric: p.name, unit: "MB/s"}
	}

	return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
		values := make([]float64, len(all))
		for i, p := range all {
			v, err := r.measureProtocol(p)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", p.name, err)
			}
			values[i] = v / 1e6
		}
		return values, nil
	})
}

func (r *benchmark) measureProtocol(p protocol) (float64, error) {
	if p.set == nil {
		return r.measureLoopback(protocolSize)
	}

	l, err := p.set.Listen(r.ctx, p.address)
	if err != nil {
		return 0, err
	}
	return measureBytes(l, func() (net.Conn, error) { return p.set.Dial(r.ctx, l.ContactAddress()) }, protocolSize)
}

// measureBytes connects to l, closes l, sends size bytes and returns the throughput in
// bytes per second.
func measureBytes(l net.Listener, dial func() (net.Conn, error), size int) (float64, error) {
	type accepted struct {
		conn net.Conn
		err  error
	}

	accepting := make(chan accepted, 1)
	go func() {
		conn, err := l.Accept()
		accepting <- accepted{conn, err}
	}()

	out, err := dial()
	if err != nil {
		closeErr := l.Close() // unblocks Accept
		in := <-accepting
		return 0, errors.Join(err, closeErr, in.err)
	}

	in := <-accepting
	err = errors.Join(in.err, l.Close())
	if err != nil {
		return 0, errors.Join(err, out.Close())
	}
	defer func() { _ = in.conn.Close() }()

	data := block(min(size, bigBlock), 0)
	sent := make(chan error, 1)
	start := time.Now()

	go func() {
		var err error
		for left := size; left > 0 && err == nil; left -= len(data) {
			_, err = out.Write(data[:min(left, len(data))])
		}
		sent <- errors.Join(err, out.Close())
	}()

	n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{in.conn}, make([]byte, 1<<20))
	took := time.Since(start)

	err = errors.Join(err, <-sent)
	if err == nil && n != int64(size) {
		err = fmt.Errorf("received %d of %d bytes", n, size)
	}
	return rate(size, took), err
}

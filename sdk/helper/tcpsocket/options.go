// Package tcpsocket sets the options of TCP sockets, and tells a silent host from a process that is
// busy or stopped, whose kernel still answers.
package tcpsocket

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Listen is like [net.ListenConfig.Listen], but without Multipath TCP, whose sockets lack some options.
func Listen(ctx context.Context, network, address string) (net.Listener, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	return config.Listen(ctx, network, address)
}

// Of returns the TCP connection that carries c, or nil if there is none in this process.
func Of(c net.Conn) *net.TCPConn {
	for {
		switch inner := c.(type) {
		case *net.TCPConn:
			return inner
		case interface{ NetConn() net.Conn }:
			c = inner.NetConn()
		default:
			return nil
		}
	}
}

// warned holds the names of the options that Warn has logged.
var warned sync.Map

// Warn logs an error from setting a socket option, once per option. The connection remains usable,
// which matters in sandboxes that lack some options.
func Warn(option string, err error) {
	if err == nil || errors.Is(err, net.ErrClosed) { // a closed connection fails on its next use
		return
	}

	_, repeated := warned.LoadOrStore(option, true)
	if !repeated {
		hclog.L().Warn("failed to set socket option; continuing without it", "option", option, "error", err)
	}
}

// SetDefaultTimeout limits how long sent data may remain unacknowledged, unless c has a limit already.
// Keepalives do not detect a dead peer while data is in flight. On Linux, the limit also applies to a
// live peer that does not read; see [Monitor].
func SetDefaultTimeout(c *net.TCPConn, d time.Duration) {
	err := control(c, func(fd int) error { return setDefaultTimeout(fd, d) })
	Warn("TCP timeout", err)
}

// Abort closes c and discards unsent data, which the kernel would otherwise deliver after an outage.
func Abort(c net.Conn) {
	if socket := Of(c); socket != nil {
		Warn("SO_LINGER", socket.SetLinger(0))
		_ = socket.Close() // first, so that TLS and WebSocket do not wait to send their closing messages
	}
	_ = c.Close()
}

func control(c *net.TCPConn, f func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}

	var result error
	err = raw.Control(func(fd uintptr) { result = f(int(fd)) })
	return errors.Join(err, result)
}

type noTimeoutKey struct{}

// WithoutTimeout returns a context for opening a listener whose connections get no default timeout.
func WithoutTimeout(ctx context.Context) context.Context {
	return context.WithValue(ctx, noTimeoutKey{}, true)
}

// WantsTimeout reports whether ctx does not come from [WithoutTimeout].
func WantsTimeout(ctx context.Context) bool { return ctx.Value(noTimeoutKey{}) == nil }

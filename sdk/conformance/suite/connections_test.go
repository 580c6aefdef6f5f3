//go:build unix

package suite

import (
	"context"
	"net"
	"os"
	"testing"

	"github.com/gdask/gdask/sdk"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// protocol is TCP with the fault selected by mode.
type protocol struct {
	Suffix string `json:"suffix" default:"!"`
	mode   string
}

// commHelper is the main function of a comm plugin.
func commHelper(mode string) {
	sdk.Serve(comm.New("helper", func(p *protocol) (comm.Protocol, error) {
		p.mode = mode
		return p, nil
	}, comm.Version("1.2.3")))
}

func (p *protocol) Listen(ctx context.Context, address string) (net.Listener, error) {
	if p.mode == "comm-leaves-files" {
		_, _ = os.CreateTemp("", "cache")
	}

	ln, err := comm.TCP().Listen(ctx, address)
	if p.mode == "comm-loses-bytes" {
		return lossyListener{ln}, err
	}
	return ln, err
}

func (p *protocol) Dial(ctx context.Context, address string) (net.Conn, error) {
	return comm.TCP().Dial(ctx, address)
}

// lossyListener returns connections that drop the first byte of each read.
type lossyListener struct{ net.Listener }

func (l lossyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return lossyConn{c}, err
}

type lossyConn struct{ net.Conn }

func (c lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return copy(b, b[min(n, 1):n]), err
}

func TestCommSuite_ValidPlugin(t *testing.T) {
	Comm(t, programOfKind(t, pluginhandshake.KindComm, "comm"))
}

func TestCommSuite_BrokenPlugins(t *testing.T) {
	for _, f := range []fault{
		{mode: "good", rule: "static/describe", says: `kind is "worker", want "comm"`},
		{mode: "comm-loses-bytes", rule: "connections/bytes", says: "did not arrive intact", slow: true},
		{mode: "comm-leaves-files", rule: "lifecycle/cycles", says: "files left behind", slow: true},
	} {
		t.Run(f.mode, func(t *testing.T) {
			p := programOfKind(t, pluginhandshake.KindComm, f.mode)
			f.setTimeouts(&p)
			f.checkReport(t, func(r *report) { Comm(r, p) })
		})
	}
}

//go:build unix

package cluster

import (
	"context"
	"os"
	"testing"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/pluginsocket"
	"github.com/gdask/gdask/sdk/conformance"
	"github.com/gdask/gdask/sdk/security"
)

// runProtocol returns worker classes that run the protocol in a separate process.
func runProtocol(t *testing.T, protocol string) (*plugins.WorkerClasses, error) {
	t.Helper()

	runtime, err := os.MkdirTemp("/tmp", "gb") //nolint:usetesting // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(runtime) })

	classes, err := NewHost(plugins.Settings{
		Protocols: map[string]plugins.ProtocolSettings{protocol: {Run: plugins.RunProcess}},
		Environ:   append(os.Environ(), "XDG_RUNTIME_DIR="+runtime),
	})
	if err == nil {
		t.Cleanup(func() {
			if err := classes.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
	return classes, err
}

// For tls, the certificates are sent to the process with each request.
func TestBuiltinProtocols_SeparateProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}

	certificates, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	for protocol, address := range map[string]string{
		"tcp":  "127.0.0.1:0",
		"tls":  "127.0.0.1:0",
		"ws":   "127.0.0.1:0",
		"wss":  "127.0.0.1:0",
		"unix": "",
	} {
		t.Run(protocol, func(t *testing.T) {
			classes, err := runProtocol(t, protocol)
			if err != nil {
				t.Fatal(err)
			}

			set, err := classes.Transports().WithSecurity(certificates, security.Worker)
			if err != nil {
				t.Fatal(err)
			}

			conformance.Transport(t, func(t *testing.T) (comm.Transport, string) {
				transport, _, err := set.Lookup(comm.Join(protocol, ""))
				if err != nil {
					t.Fatal(err)
				}

				info, err := transport.(*pluginsocket.Transport).Info(t.Context())
				if err != nil || info.Pid == os.Getpid() || info.Encrypted != (protocol == "tls" || protocol == "wss") {
					t.Errorf("the protocol says that it is %+v, %v", info, err)
				}
				return transport, address
			})
		})
	}

	if _, err := runProtocol(t, "inproc"); err == nil {
		t.Error("inproc has a process of its own")
	}
}

func TestBuiltinProtocols_AuthenticateRelayedPeers(t *testing.T) {
	classes, err := runProtocol(t, "tls")
	if err != nil {
		t.Fatal(err)
	}

	certificates, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	set, err := classes.Transports().WithSecurity(certificates, security.Worker)
	if err != nil {
		t.Fatal(err)
	}

	ln, err := set.Listen(t.Context(), "tls://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	if c, err := set.Dial(t.Context(), ln.ContactAddress()); err != nil {
		t.Error(err)
	} else {
		defer c.Close()
	}

	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if peer, ok := c.(interface{ PeerAuthenticated() bool }); !ok || !peer.PeerAuthenticated() {
		t.Errorf("the peer of a %T has shown no certificate", c)
	}
}

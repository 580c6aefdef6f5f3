package scheduler

import (
	"bytes"
	"context"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// public is a protocol that reports a non-loopback contact address.
type public struct{ comm.Protocol }

func (public) Contact(net.Addr) (string, error) { return "192.0.2.1:8786", nil }

func TestListen_LogsNetworkExposure(t *testing.T) {
	const readable, token, everybody = "not encrypted", "need the cluster token", "anyone who can connect"
	file := filepath.Join(t.TempDir(), "token")
	for name, c := range map[string]struct {
		protocol comm.Protocol
		security security.Options
		want     []string
	}{
		"this machine":  {comm.TCP(), security.Options{TokenFile: file}, nil},
		"network":       {public{comm.TCP()}, security.Options{TokenFile: file}, []string{readable, token, file}},
		"known token":   {public{comm.TCP()}, security.Options{Token: strings.Repeat("t", 20)}, []string{readable}},
		"without token": {public{comm.TCP()}, security.Options{AllowUnauthenticated: true}, []string{readable, everybody}},
	} {
		t.Run(name, func(t *testing.T) {
			set, err := comm.NewSet(comm.NewTransport("mine", c.protocol))
			if err != nil {
				t.Fatal(err)
			}

			var log bytes.Buffer
			s, err := New(Options{
				Transports:       set,
				Security:         c.security,
				Listen:           []string{"mine://127.0.0.1:0"},
				DashboardAddress: "none",
				Logger:           hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn}),
			})
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Start(t.Context()); err != nil {
				t.Fatal(err)
			}

			if err := s.Close(context.WithoutCancel(t.Context())); err != nil {
				t.Fatal(err)
			}

			for _, text := range append(c.want, readable, token, everybody) {
				if wanted := slices.Contains(c.want, text); strings.Contains(log.String(), text) != wanted {
					t.Errorf("%q is wanted: %t; the log is\n%s", text, wanted, &log)
				}
			}
		})
	}
}

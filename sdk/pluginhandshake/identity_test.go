package pluginhandshake

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"time"
)

func newIdentity(t *testing.T) *Identity {
	t.Helper()
	i, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func TestIdentity_CCoreCompatible(t *testing.T) {
	c, err := Line{Certificate: newIdentity(t).DER()}.PeerCertificate()
	if err != nil {
		t.Fatal(err)
	}
	if key, ok := c.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		t.Errorf("the key is %T, want one on P-256", c.PublicKey)
	}
	if err := c.VerifyHostname("localhost"); err != nil {
		t.Error(err)
	}
	if left := time.Until(c.NotAfter); left < 365*24*time.Hour {
		t.Errorf("it ends in %v, and a process may run longer", left)
	}
}

// connect performs a TLS handshake between a parent and a plugin.
func connect(parent, plugin *tls.Config) error {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()

	served := make(chan error, 1)
	go func() {
		err := tls.Server(b, plugin).Handshake()
		_ = b.Close()
		served <- err
	}()

	c := tls.Client(a, parent)
	err := c.Handshake()
	if err == nil {
		_, _ = c.Read(make([]byte, 1)) // in TLS 1.3, the client only sees a rejection on its first read
	}

	_ = a.Close()
	if refused := <-served; refused != nil {
		return refused
	}
	return err
}

func TestIdentity_RejectsThirdParties(t *testing.T) {
	parent := newIdentity(t)
	plugin := newIdentity(t)
	other := newIdentity(t)
	for name, c := range map[string]struct {
		client, server *Identity
		accepted       bool
	}{
		"both":           {parent, plugin, true},
		"another client": {other, plugin, false},
		"another server": {parent, other, false},
	} {
		line, err := ParseLine(Line{
			Core:        "1",
			Version:     "1",
			Network:     "unix",
			Address:     "/a",
			Protocol:    "grpc",
			Certificate: plugin.DER(),
		}.String())
		if err != nil {
			t.Fatal(err)
		}

		expected, err := line.PeerCertificate()
		if err != nil {
			t.Fatal(err)
		}

		server, err := c.server.ServerTLS(parent.PEM())
		if err != nil {
			t.Fatal(err)
		}
		if err := connect(c.client.ClientTLS(expected), server); (err == nil) != c.accepted {
			t.Errorf("%s: %v", name, err)
		}
	}

	if _, err := parent.ServerTLS("no certificate"); err == nil || !strings.Contains(err.Error(), ClientCertEnv) {
		t.Errorf("a parent without a certificate: %v", err)
	}
}

func TestHandshakeLines(t *testing.T) {
	for text, want := range map[string]string{
		"1|1|unix|/s|grpc":               "1|1|unix|/s|grpc|",
		"1|1|unix|/s|grpc|\r\n":          "1|1|unix|/s|grpc|",
		"1|1|unix|/s=|grpc|AAAAAA==":     "1|1|unix|/s=|grpc|AAAAAA",
		"1|2|unix|/s|grpc|AAAAAA|true\n": "1|2|unix|/s|grpc|AAAAAA|true",
	} {
		l, err := ParseLine(text)
		if err != nil || l.String() != want {
			t.Errorf("%q: %q, %v, want %q", text, l, err, want)
		}
	}

	if l, err := ParseLine("2|7|what|ever"); err != nil || l.Core != "2" || l.Version != "7" {
		t.Errorf("a later version: %+v, %v", l, err)
	}

	for text, want := range map[string]string{
		"hello":              `"hello" on stdout: expected core|app`,
		"1|1|unix|/s|grpc|!": "field 6",
		"":                   "core|app",
	} {
		if _, err := ParseLine(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}

	if _, err := (Line{}).PeerCertificate(); err == nil || !strings.Contains(err.Error(), "no certificate") {
		t.Errorf("got %v", err)
	}
}

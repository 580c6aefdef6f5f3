package settings

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/security"
)

func TestKeys_Certificates(t *testing.T) {
	o := options(t, `
distributed:
  comm:
    tls:
      ca-file: /ca.pem
      ciphers: ECDHE-RSA-AES128-GCM-SHA256
      min-version: 1.2
      max-version: 1.3
      client: { cert: /client.pem }
      scheduler: { cert: /scheduler.pem, key: /scheduler.key }
      worker: { cert: /worker.pem, key: /worker.key }
`)

	want := security.Options{
		RequireEncryption: true,
		CAFile:            "/ca.pem",
		Ciphers:           "ECDHE-RSA-AES128-GCM-SHA256",
		MinVersion:        "1.2",
		MaxVersion:        "1.3",
		Client:            security.Certificate{Cert: "/client.pem"},
		Scheduler:         security.Certificate{Cert: "/scheduler.pem", Key: "/scheduler.key"},
		Worker:            security.Certificate{Cert: "/worker.pem", Key: "/worker.key"},
	}
	if !reflect.DeepEqual(o.Security, want) {
		t.Errorf("got %v, want %v", o.Security, want)
	}
}

func TestEncryption_DefaultsToTLS(t *testing.T) {
	const certificate = "tls: {worker: {cert: /x}}"
	for _, c := range []struct{ yaml, want string }{
		{"distributed: {comm: {" + certificate + "}}", "tls://127.0.0.1:0"},
		{"distributed: {comm: {require-encryption: true}}", "tls://127.0.0.1:0"},
		{"distributed: {comm: {require-encryption: false, " + certificate + "}}", "tcp://127.0.0.1:0"},
		{"{protocol: tcp, distributed: {comm: {" + certificate + "}}}", "tcp://127.0.0.1:0"},
		{"distributed: {comm: {tls: {ca-file: /x, client: {cert: /x}}}}", "tcp://127.0.0.1:0"},
		{"{security: true, distributed: {comm: {tls: {ca-file: /x, client: {cert: /x}}}}}", "tls://127.0.0.1:0"},
		{"{protocol: unix, security: true}", "unix://"},
		{"security: true", "tls://127.0.0.1:0"},
		{"{security: true, cluster: {host: 0.0.0.0, scheduler-port: 1}}", "tls://0.0.0.0:1"},
	} {
		if got := listensAt(t, c.yaml); got != c.want {
			t.Errorf("%s: %s, want %s", c.yaml, got, c.want)
		}
	}
}

func TestPrint_OmitsPrivateKeys(t *testing.T) {
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}

	// The certificate and its key may be in a single string.
	text, err := json.Marshal(map[string]any{"distributed": map[string]any{"comm": map[string]any{"tls": map[string]any{
		"worker": map[string]any{"key": o.Worker.Key},
		"client": map[string]any{"cert": o.Client.Cert + o.Client.Key},
	}}}})
	if err != nil {
		t.Fatal(err)
	}

	s, err := configured(t, string(text))
	if err != nil {
		t.Fatal(err)
	}

	var out bytes.Buffer
	if err := s.Print(&out); err != nil || strings.Contains(out.String(), "PRIVATE KEY") ||
		strings.Count(out.String(), "redacted") != 2 {
		t.Errorf("%v, %s", err, &out)
	}
}

func TestEncryption_OnlyProtocolIsAChoice(t *testing.T) {
	for yaml, want := range map[string]string{
		"":                "",
		"security: false": "",
		"distributed: {comm: {default-scheme: tcp}}": "",
		"distributed: {comm: {default-scheme: ws}}":  "ws",
		"protocol: tcp": "tcp",
	} {
		s, err := configured(t, "cluster: {manager: ssh}\n"+yaml)
		if err != nil {
			t.Fatal(err)
		}
		if o, err := s.ClusterOptions(); err != nil || o.Protocol != want || o.Host != "" {
			t.Errorf("%q: got protocol %q and host %q, %v; want protocol %q", yaml, o.Protocol, o.Host, err, want)
		}
	}
}

package security

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
)

func TestTLS_InvalidOptions(t *testing.T) {
	o, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		change func(*Options)
		want   []string
	}{
		{func(o *Options) { o.MinVersion = "1.1" }, []string{"Security.MinVersion", `"1.1"`, "1.2 or 1.3", "Security.MinVersion"}},
		{func(o *Options) { o.MinVersion, o.MaxVersion = "1.3", "1.2" }, []string{"Security.MaxVersion (1.2) is lower than Security.MinVersion"}},
		{func(o *Options) { o.Ciphers = "ECDHE-RSA-AES128-GCM-SHA256:RC4" }, []string{`"RC4"`, "supported ciphers are ECDHE-ECDSA-AES128-GCM-SHA256, "}},
		{func(o *Options) { o.CAFile = "/no/such/file" }, []string{"Security.CAFile", "/no/such/file"}},
		{func(o *Options) { o.CAFile = o.Worker.Key }, []string{"Security.CAFile (PEM text) contains no PEM certificates"}},
		{func(o *Options) { o.Worker.Key = "" }, []string{"Security.Worker.Cert (PEM text) must include the private key unless Security.Worker.Key is set"}},
		{func(o *Options) { o.Worker.Key = o.Client.Key }, []string{"Security.Worker.Cert", "does not match"}},
		{func(o *Options) { o.Worker.Key = strings.ReplaceAll(o.Worker.Key, "\n", " ") }, []string{"Security.Worker.Cert"}},
	} {
		changed := o
		c.change(&changed)
		_, err := changed.TLS(Worker)
		for _, want := range c.want {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "PRIVATE KEY-") {
				t.Errorf("got %v, want %q and no key", err, want)
			}
		}
	}
}

func TestTLS_ValidatesCertificatesAtStart(t *testing.T) {
	var old Options
	synctest.Test(t, func(t *testing.T) { // the fake clock starts in January 2000
		var err error
		if old, err = Temporary(); err != nil {
			t.Fatal(err)
		}

		for _, role := range []Role{Client, Scheduler, Worker} {
			if err := old.CheckCertificate(role); err != nil {
				t.Errorf("%s: %v", role, err)
			}
		}

		swapped := old
		swapped.Scheduler = old.Client
		if err := swapped.CheckCertificate(Scheduler); err == nil || !strings.Contains(err.Error(), "serverAuth") {
			t.Errorf("the certificate of a client for a scheduler: %v", err)
		}
	})

	if err := old.CheckCertificate(Worker); err == nil || !strings.Contains(err.Error(), "to 2009-12-29; renew it") {
		t.Errorf("an expired certificate: %v", err)
	}
	if err := new(Options).CheckCertificate(Worker); err != nil {
		t.Errorf("no certificate: %v", err)
	}
}

func TestTLS_DetectsForeignCA(t *testing.T) {
	o, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}

	other, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}
	if err := o.CheckAuthority(Worker); err != nil {
		t.Error(err)
	}

	o.CAFile = other.CAFile
	if err := o.CheckAuthority(Worker); err == nil ||
		!strings.Contains(err.Error(), "Security.Worker.Cert (PEM text) is not signed by a CA in Security.CAFile") {
		t.Error(err)
	}
}

func TestTLS_KeysNotPrinted(t *testing.T) {
	o, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}
	o.Token = "a-token"

	inside := struct{ Security Options }{o}
	for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
		for _, v := range []any{o, &o, o.Worker, inside} {
			if text := fmt.Sprintf(verb, v); strings.Contains(text, "BEGIN") || strings.Contains(text, "a-token") {
				t.Errorf("%s of a %T: %s", verb, v, text)
			}
		}
	}
}

func TestTLS_KeysPerRole(t *testing.T) {
	o, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}

	for role, part := range map[Role]Options{Worker: o.ForWorkers(), Client: o.ForClients()} {
		b, err := json.Marshal(part)
		if err != nil {
			t.Fatal(err)
		}

		for _, other := range []Role{Client, Scheduler, Worker} {
			key, _ := json.Marshal(o.certificateOf(other).Key)
			if has := bytes.Contains(b, key); has != (other == role) {
				t.Errorf("the options for the role %s have the key of the role %s: %v", role, other, has)
			}
		}
	}
}

// files writes a role's certificates to a directory, with the key in the certificate file.
func files(t *testing.T, dir string, o Options, role Role) Options {
	t.Helper()

	c := o.certificateOf(role)
	var out Options

	for name, text := range map[string]string{"ca.pem": o.CAFile, "own.pem": c.Cert + c.Key} {
		// Renaming changes the file's identity regardless of the file system's timestamp
		// resolution.
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}

	out.CAFile = filepath.Join(dir, "ca.pem")
	out.Client.Cert = filepath.Join(dir, "own.pem")
	out.Scheduler.Cert = filepath.Join(dir, "own.pem")
	return out
}

// handshake performs a TLS handshake and returns each side's error.
func handshake(client, server *TLS) (clientError, serverError error) {
	near, far := net.Pipe()
	defer near.Close()

	done := make(chan error)
	go func() {
		c := tls.Server(far, server.Server)
		err := c.Handshake()
		_ = c.Close()
		done <- err
	}()

	clientError = tls.Client(near, client.Client).Handshake()
	_ = near.Close()
	return clientError, <-done
}

func TestTLS_ReloadsCertificates(t *testing.T) {
	var log bytes.Buffer
	defer hclog.SetDefault(hclog.Default())

	hclog.SetDefault(hclog.New(&hclog.LoggerOptions{Output: &log}))
	first, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}

	second, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}

	clientDir, serverDir := t.TempDir(), t.TempDir()
	load := func(o Options, role Role) *TLS {
		t.Helper()
		c, err := o.TLS(role)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}

	client := load(files(t, clientDir, first, Client), Client)
	server := load(files(t, serverDir, first, Scheduler), Scheduler)
	expect := func(what string, works bool) {
		t.Helper()
		if c, s := handshake(client, server); (c == nil && s == nil) != works {
			t.Errorf("%s: client %v, server %v", what, c, s)
		}
	}
	expect("certificates of the first authority", true)

	files(t, serverDir, second, Scheduler)
	expect("the server has new certificates, the client has not", false)

	files(t, clientDir, second, Client)
	expect("both have new certificates", true)

	if err := os.WriteFile(filepath.Join(serverDir, "own.pem"), []byte("half a fi"), 0o600); err != nil {
		t.Fatal(err)
	}
	expect("the new file is broken", true)

	expect("the new file is still broken", true)
	if strings.Count(log.String(), "Security.Scheduler.Cert") != 1 {
		t.Errorf("want the broken file reported once, got %q", &log)
	}
}

func TestTLS_NegotiatesProtocol(t *testing.T) {
	o, err := Temporary()
	if err != nil {
		t.Fatal(err)
	}

	c, err := o.TLS(Worker)
	if err != nil {
		t.Fatal(err)
	}
	c = c.WithProtocols("gdask")

	agreed := ""
	check := c.Client.VerifyConnection
	c.Client.VerifyConnection = func(s tls.ConnectionState) error {
		agreed = s.NegotiatedProtocol
		return check(s)
	}
	if client, server := handshake(c, c); client != nil || server != nil || agreed != "gdask" {
		t.Errorf("agreed on %q: client %v, server %v", agreed, client, server)
	}
}

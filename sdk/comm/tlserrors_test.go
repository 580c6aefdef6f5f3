package comm_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/comm/transports"
	"github.com/gdask/gdask/sdk/security"
	"github.com/gdask/gdask/sdk/wire"
)

func temporary(t *testing.T) security.Options {
	t.Helper()
	o, err := security.Temporary()
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// expired returns certificates that were valid in January 2000, when synctest's clock starts.
func expired(t *testing.T) (o security.Options) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { o = temporary(t) })
	return o
}

// withoutCertificate is a client that presents no certificate, as a third-party client might.
type withoutCertificate struct{ comm.SecureTransport }

func (w withoutCertificate) WithTLS(c *security.TLS) comm.Transport {
	c.Client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return new(tls.Certificate), nil
	}
	return w.SecureTransport.WithTLS(c)
}

// connect starts a server, connects a client to it, and returns the client's error.
func connect(t *testing.T, listen string, server security.Options, scheme string, client security.Options, transport comm.Transport) error {
	t.Helper()

	serverSet := secured(t, server, security.Scheduler, comm.TLS())
	l, err := serverSet.Listen(t.Context(), listen+"://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	s := &wire.Server{Logger: hclog.NewNullLogger(), Handle: func(*wire.Conn, wire.Incoming) bool { return true }}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Serve(ctx, l)
	}()
	defer func() {
		cancel()
		_ = l.Close()
		s.Close()
		<-done
	}()

	_, rest := comm.Split(l.ContactAddress(), "")
	nc, err := secured(t, client, security.Client, transport).Dial(ctx, comm.Join(scheme, rest))
	if err != nil {
		return err
	}

	c, err := wire.NewConn(ctx, nc, wire.Settings{})
	if err == nil {
		_ = c.Close()
	}
	return err
}

func secured(t *testing.T, o security.Options, role security.Role, transport comm.Transport) *comm.Set {
	t.Helper()

	o.RequireEncryption = false
	set, err := comm.NewSet(comm.TCP(), transport)
	if err == nil {
		set, err = set.WithSecurity(o, role)
	}
	if err != nil {
		t.Fatal(err)
	}
	return set
}

func TestTLS_RejectionAdvice(t *testing.T) {
	ours := temporary(t)
	others := temporary(t)
	old := expired(t)

	with := func(o security.Options, change func(*security.Options)) security.Options {
		change(&o)
		return o
	}

	for _, c := range []struct {
		name           string
		listen, dial   string // schemes; default tls
		server, client security.Options
		transport      comm.Transport // overrides the client's transport
		want           string         // empty if the connection should succeed
	}{
		{name: "right certificates", server: ours, client: ours},
		{
			name:   "server of another authority",
			server: others,
			client: ours,
			want:   "peer certificate is not signed by a trusted CA",
		},
		{
			name:   "client of another authority",
			server: ours,
			client: with(ours, func(o *security.Options) { o.Client = others.Client }),
			want:   "does not trust the CA that signed the local certificate",
		},
		{name: "expired server", server: old, client: old, want: "peer certificate has expired"},
		{
			name:   "expired client",
			server: with(ours, func(o *security.Options) { o.CAFile += old.CAFile }),
			client: with(ours, func(o *security.Options) { o.Client = old.Client }),
			want:   "local certificate has expired",
		},
		{
			name:   "client as scheduler",
			server: with(ours, func(o *security.Options) { o.Scheduler = o.Client }),
			client: ours,
			want:   "for a different role",
		},
		{
			name:      "client without a certificate",
			server:    ours,
			client:    ours,
			transport: withoutCertificate{comm.TLS()},
			want:      "peer requires a certificate, but none is configured",
		},
		{
			name:   "only other roles have certificates",
			server: ours,
			client: with(ours, func(o *security.Options) { o.Client = security.Certificate{} }),
			want:   "set Security.Client.Cert",
		},
		{name: "no certificates", server: ours, want: "none with TLS is running at this address"},
		{
			name:   "no authority",
			server: ours,
			client: with(ours, func(o *security.Options) { o.CAFile = "" }),
			want:   "set Security.CAFile",
		},
		{name: "plain client", dial: "tcp", server: ours, client: ours, want: "use tls:// instead of tcp://"},
		{name: "plain server", listen: "tcp", server: ours, client: ours, want: "peer is not using TLS"},
		{
			name:   "no common version",
			server: with(ours, func(o *security.Options) { o.MinVersion = "1.3" }),
			client: with(ours, func(o *security.Options) { o.MaxVersion = "1.2" }),
			want:   "no TLS version in common",
		},
		{
			name:   "no common cipher",
			server: with(ours, func(o *security.Options) { o.Ciphers = "ECDHE-ECDSA-AES128-GCM-SHA256" }),
			client: with(ours, func(o *security.Options) { o.MaxVersion, o.Ciphers = "1.2", "ECDHE-ECDSA-AES256-GCM-SHA384" }),
			want:   "no cipher in common",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.transport == nil {
				c.transport = comm.TLS()
			}

			err := connect(t, orTLS(c.listen), c.server, orTLS(c.dial), c.client, c.transport)
			if c.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}

			if _, fatal := errors.AsType[*comm.FatalError](err); !fatal || strings.Count(err.Error(), c.want) != 1 {
				t.Errorf("got %v, want a *FatalError with %q", err, c.want)
			}
		})
	}
}

func orTLS(scheme string) string {
	if scheme == "" {
		return "tls"
	}
	return scheme
}

func TestTLS_PlainHTTPBrowser(t *testing.T) {
	l, err := secured(t, temporary(t), security.Scheduler, comm.TLS()).Listen(t.Context(), "tls://127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()

	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = c.Read(make([]byte, 1)) // wait for the handshake to finish
			_ = c.Close()
		}
	}()

	_, address := comm.Split(l.ContactAddress(), "")
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/status", nil)
	if err != nil {
		t.Fatal(err)
	}

	response, err := new(http.Transport).RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()

	if text, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(text), "use https://") {
		t.Errorf("the answer is %q, %v", text, err)
	}
}

// plain is a plugin protocol with no Encrypted method.
type plain struct{ comm.Protocol }

func TestEncryption_PlaintextExposure(t *testing.T) {
	set, err := comm.NewSet(comm.TCP(), comm.TLS(), comm.Unix(), comm.NewTransport("mine", plain{}))
	if err != nil {
		t.Fatal(err)
	}

	for address, want := range map[string]bool{
		"tcp://10.0.0.7:1":  true,
		"mine://10.0.0.7:1": true,
		"10.0.0.7:1":        true,
		"tls://10.0.0.7:1":  false,
		"tcp://127.0.0.1:1": false,
		"unix:///tmp/s":     false,
	} {
		if got := set.IsReadable(address); got != want {
			t.Errorf("%s: %t", address, got)
		}
	}
}

func TestEncryption_RequiredRejectsPlaintext(t *testing.T) {
	set, err := comm.NewSet(transports.Builtin()...)
	if err == nil {
		set, err = set.WithSecurity(temporary(t), security.Scheduler)
	}
	if err != nil {
		t.Fatal(err)
	}

	_, listenError := set.Listen(t.Context(), "tcp://127.0.0.1:0")
	_, dialError := set.Dial(t.Context(), "tcp://127.0.0.1:1")
	for _, err := range []error{listenError, dialError} {
		if _, fatal := errors.AsType[*comm.FatalError](err); !fatal ||
			!strings.Contains(err.Error(), "Security.RequireEncryption") {
			t.Errorf("tcp: %v", err)
		}
	}

	for _, address := range []string{"127.0.0.1:0", "unix://"} { // the scheme defaults to tls
		l, err := set.Listen(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}
		if address != "unix://" && !strings.HasPrefix(l.ContactAddress(), "tls://") {
			t.Errorf("%s became %s", address, l.ContactAddress())
		}
		_ = l.Close()
	}
}

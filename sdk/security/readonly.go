package security

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"
)

// A read-only token is readOnlyPrefix followed by readOnlyBytes in hexadecimal. Its holder
// can recognize it, and so asks for read-only access even where no token is required.
const (
	readOnlyPrefix = "gdask-read-only-"
	readOnlyBytes  = 20
)

// ReadOnlyToken returns the read-only token that belongs to a cluster token. It lets its
// holder view a cluster's status, history, logs and dashboard, and change nothing. The
// cluster token cannot be computed from it. A read-only token is returned unchanged.
//
// The read-only token applies to all clusters that share the cluster token. It allows:
//
//   - The commands status, top, workers, history, errors, explain and logs, and listing programs.
//   - The matching Admin methods, and SchedulerInfo, Processing, HasWhat, WhoHas, NThreads and
//     NBytesByPrefix.
//   - The built-in dashboard pages, except for profiles, call stacks and worker dashboards.
//
// Everything else is refused, and workers accept the token only for /metrics. Readers see the names
// and progress of batches, but not their commands, items, environments or output.
//
// The token restricts any client that presents it, even a client with other credentials. Such a client
// can still connect without it.
//
// On tls://, a reader needs no certificate, because the scheduler proves that it knows the token.
// Another reader could forge that proof, so give readers the CA file too. With wss:// and TLS-based
// comm plugins, readers can use only the dashboard.
func ReadOnlyToken(token string) string {
	if IsReadOnlyToken(token) {
		return token
	}

	mac := authenticate(token, "gdask: derive the read-only token\n", nil, nil)
	return readOnlyPrefix + hex.EncodeToString(mac[:readOnlyBytes])
}

// IsReadOnlyToken reports whether text has the form of a read-only token. Only the prefix
// counts, so that a damaged copy is rejected instead of being ignored.
func IsReadOnlyToken(text string) bool { return strings.HasPrefix(text, readOnlyPrefix) }

// ReadOnly reports whether this component's own token is a read-only token.
func (a *Access) ReadOnly() bool {
	if a == nil {
		return false
	}

	a.inspectToken.Do(func() {
		token, err := a.options.ReadToken()
		a.readOnly = err == nil && IsReadOnlyToken(token)
	})
	return a.readOnly
}

// ForReaders returns the policy with which a server verifies proofs of its read-only token.
func (a *Access) ForReaders() (*Access, error) {
	token, err := a.Options().ReadOrCreateToken()
	if err != nil {
		return nil, fmt.Errorf("failed to load the server's token: %w", err)
	}
	return Options{Token: ReadOnlyToken(token)}.Access(), nil
}

// CheckReadOnlyToken is like CheckToken, for this server's read-only token.
func (a *Access) CheckReadOnlyToken(text string) bool {
	token, err := a.options.ReadOrCreateToken()
	return err == nil && subtle.ConstantTimeCompare([]byte(text), []byte(ReadOnlyToken(token))) == 1
}

// ReadOnlyError is returned for an operation that the read-only token does not allow.
// Retrying does not help. It matches [fs.ErrPermission], also when a server returned it.
type ReadOnlyError struct {
	Operation string // what was refused, such as "operation restart"
}

// Error implements error.
func (e *ReadOnlyError) Error() string {
	return fmt.Sprintf("%s is not allowed: the token is read-only; use the cluster's full token, "+
		"or, as the user who runs the cluster, unset %s and %s", e.Operation, TokenEnv, TokenFileEnv)
}

// Is reports whether target is [fs.ErrPermission].
func (e *ReadOnlyError) Is(target error) bool { return target == fs.ErrPermission }

// readOnlyProtocol is the ALPN protocol of TLS connections that have no client
// certificate. A certificate grants full access, so readers must not need one.
const readOnlyProtocol = "gdask-read-only"

// TLSForReaders returns t, the result of [Options.TLS] for the role, extended so that a
// client with the read-only token can reach a scheduler without a certificate. It is only
// for transports that pass their TLS connections directly to package wire, which
// recognizes such connections with [IsAnonymous].
func (a *Access) TLSForReaders(t *TLS, role Role) (*TLS, error) {
	usable := t.Check() == nil
	switch {
	case role == Scheduler && usable:
		return t.withReadOnlyClients(), nil
	case role == Client && a.options.Client.Cert == "" && a.ReadOnly():
		return a.options.anonymousTLS()
	}
	return t, nil
}

func (t *TLS) withReadOnlyClients() *TLS {
	clone := *t
	clone.Server = t.Server.Clone()

	clone.Server.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config, err := t.Server.GetConfigForClient(hello)
		if err != nil || !slices.Contains(hello.SupportedProtos, readOnlyProtocol) {
			return config, err
		}

		config = config.Clone()
		config.NextProtos = []string{readOnlyProtocol}
		config.ClientAuth = tls.NoClientCert
		return config, nil
	}
	return &clone
}

// anonymousTLS returns the configuration of a client without a certificate. Without a CA
// either, only the token authenticates the server; see [BindChallenge].
func (o Options) anonymousTLS() (*TLS, error) {
	base, err := o.baseConfig()
	if err != nil {
		return nil, err
	}

	c := &certificates{role: Client, base: base}
	if o.CAFile != "" {
		if c.loaded.authorities, err = readAuthorities(authoritiesField, o.CAFile); err != nil {
			return nil, err
		}
	}

	client := c.clientConfig()
	client.NextProtos = []string{readOnlyProtocol}
	client.GetClientCertificate = nil

	client.VerifyConnection = func(s tls.ConnectionState) error {
		switch {
		case s.NegotiatedProtocol != readOnlyProtocol:
			return errNoReaders
		case o.CAFile != "":
			return c.checkServer(s)
		}
		return nil
	}

	return &TLS{Client: client, Server: base}, nil
}

var errNoReaders = errors.New("the server does not accept the read-only token")

// IsAnonymous reports whether c is a TLS connection whose client has no certificate and
// may therefore only prove the read-only token. The TLS handshake must be complete.
func IsAnonymous(c net.Conn) bool {
	t, ok := c.(interface{ ConnectionState() tls.ConnectionState })
	return ok && t.ConnectionState().NegotiatedProtocol == readOnlyProtocol
}

// BindChallenge ties a challenge to the TLS session of an anonymous connection, so that a
// machine in the middle cannot relay the proofs. On other connections it changes nothing.
func BindChallenge(c net.Conn, challenge []byte) ([]byte, error) {
	t, ok := c.(interface{ ConnectionState() tls.ConnectionState })
	if !ok || !IsAnonymous(c) {
		return challenge, nil
	}

	state := t.ConnectionState()
	session, err := state.ExportKeyingMaterial("EXPORTER-"+readOnlyProtocol, nil, randomSize)
	if err != nil {
		return nil, fmt.Errorf("bind the token proof to the TLS session: %w", err)
	}

	bound := sha256.Sum256(slices.Concat(session, challenge))
	return bound[:], nil
}

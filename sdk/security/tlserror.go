package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
)

// ExplainTLS wraps an error from a TLS handshake, or from the first read after it, with
// advice on fixing it. Such errors are permanent, so retrying does not help. It returns
// nil for any other error, such as a network failure.
//
// The first read matters because a TLS 1.3 server verifies the client's certificate only
// after the client has completed its side of the handshake.
func ExplainTLS(err error) error {
	var authority x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var plain tls.RecordHeaderError
	var problem error
	switch {
	case errors.Is(err, errNoReaders):
		problem = errors.New("check that the address is a scheduler's")
	case errors.As(err, &plain):
		problem = errors.New("peer is not using TLS; use tls:// on both sides, or tcp:// on both sides")
	case errors.As(err, &authority):
		problem = field.Errorf("peer certificate is not signed by a trusted CA; use the same %s on both sides",
			authoritiesField)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		problem = errors.New("peer certificate has expired or is not yet valid; renew it, or check this machine's clock")
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		problem = errors.New("peer certificate is for a different role; " +
			"schedulers and workers need both the serverAuth and clientAuth extended key usages")
	case errors.As(err, &invalid):
		problem = errors.New("peer certificate is invalid; replace it")
	default:
		problem = explainAlert(err)
		if problem == nil {
			return nil
		}
	}

	return fmt.Errorf("%w: %w", problem, err)
}

// explainAlert explains a TLS alert sent by the peer. It returns nil for other errors.
func explainAlert(err error) error {
	remote, ok := errors.AsType[*net.OpError](err)
	if !ok || remote.Op != "remote error" { // package tls reports alerts this way
		return nil
	}

	switch strings.TrimPrefix(remote.Err.Error(), "tls: ") {
	case "certificate required":
		return field.Errorf("peer requires a certificate, but none is configured; set %s and the certificate for this role",
			authoritiesField)
	case "unknown certificate authority":
		return field.Errorf("peer does not trust the CA that signed the local certificate; use the same %s on both sides",
			authoritiesField)
	case "expired certificate":
		return errors.New("local certificate has expired or is not yet valid; renew it, or check the peer's clock")
	case "bad certificate", "unsupported certificate", "unknown certificate", "revoked certificate":
		return errors.New("peer rejected the local certificate; " +
			"check that it is for this role and is signed by a CA that the peer trusts")
	case "protocol version not supported":
		return field.Errorf("no TLS version in common with the peer; compare %s and %s on both sides",
			field.Name("Security.MinVersion"), field.Name("Security.MaxVersion"))
	case "handshake failure", "insufficient security level":
		return field.Errorf("no cipher in common with the peer; compare %s on both sides", field.Name("Security.Ciphers"))
	}

	return nil
}

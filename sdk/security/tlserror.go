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
	case errors.As(err, &plain):
		problem = errors.New("the other side does not speak TLS; write tls:// at both sides, or tcp:// at both")
	case errors.As(err, &authority):
		problem = field.Errorf("the certificate of the other side is not signed by the authorities that this side knows; give both sides the same %s", authoritiesField)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		problem = errors.New("the certificate of the other side has expired or is not valid yet; renew it there, or correct the clock of this machine")
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		problem = errors.New("the certificate of the other side is for another role; schedulers and workers need one for servers and clients " +
			"(extended key usages serverAuth and clientAuth)")
	case errors.As(err, &invalid):
		problem = errors.New("the certificate of the other side is not valid; replace it")
	default:
		if problem = explainAlert(err); problem == nil {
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
		return field.Errorf("the other side wants a certificate, and this side has none; set %s and the certificate of its role", authoritiesField)
	case "unknown certificate authority":
		return field.Errorf("the other side does not know the authority that has signed the certificate of this side; give both sides the same %s", authoritiesField)
	case "expired certificate":
		return errors.New("the certificate of this side has expired or is not valid yet; renew it, or correct the clock of the other machine")
	case "bad certificate", "unsupported certificate", "unknown certificate", "revoked certificate":
		return errors.New("the other side refuses the certificate of this side; check that it is for this role, and signed by the authority of the other side")
	case "protocol version not supported":
		return field.Errorf("the two sides have no version of TLS in common; compare %s and %s", field.Name("Security.MinVersion"), field.Name("Security.MaxVersion"))
	case "handshake failure", "insufficient security level":
		return field.Errorf("the two sides have no cipher in common; compare %s", field.Name("Security.Ciphers"))
	}
	return nil
}

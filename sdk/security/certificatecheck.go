package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/gdask/gdask/sdk/helper/field"
)

// CheckCertificate returns an error if a role's certificate cannot be read, or if every
// peer would reject it because it has expired or has the wrong key usage. It returns nil
// if the role has no certificate.
func (o Options) CheckCertificate(role Role) error {
	t, err := o.TLS(role)
	if err != nil || t.Check() != nil {
		return err
	}

	cert, err := t.Client.GetClientCertificate(nil)
	if err != nil {
		return err
	}

	leaf := cert.Leaf
	name := fieldOf(role) + ".Cert"
	source := describe(o.certificateOf(role).Cert)
	if now := time.Now(); now.Before(leaf.NotBefore) || now.After(leaf.NotAfter) {
		return field.Errorf("%s (%s) is only valid from %s to %s; renew it, or check this machine's clock",
			name, source, leaf.NotBefore.Format(time.DateOnly), leaf.NotAfter.Format(time.DateOnly))
	}

	switch {
	case role != Client && !permitsUsage(leaf, x509.ExtKeyUsageServerAuth):
		return field.Errorf("%s (%s) is a client-only certificate; a %s also accepts connections, "+
			"so it needs the serverAuth extended key usage or no usage restrictions", name, source, role)
	case !permitsUsage(leaf, x509.ExtKeyUsageClientAuth):
		return field.Errorf("%s (%s) is a server-only certificate; a %s also opens connections, "+
			"so it needs the clientAuth extended key usage or no usage restrictions", name, source, role)
	}

	return nil
}

// CheckAuthority returns an error if a role's certificate is not signed by a CA in
// CAFile, in which case other components with the same options would reject it. Other
// problems are reported by [Options.CheckCertificate].
func (o Options) CheckAuthority(role Role) error {
	t, err := o.TLS(role)
	if err != nil || t.Check() != nil {
		return nil //nolint:nilerr // reported by CheckCertificate
	}

	cert, err := t.Client.GetClientCertificate(nil)
	if err != nil {
		return err
	}

	chain := make([]*x509.Certificate, len(cert.Certificate))
	for i, der := range cert.Certificate {
		if chain[i], err = x509.ParseCertificate(der); err != nil {
			return err
		}
	}

	err = t.Client.VerifyConnection(tls.ConnectionState{PeerCertificates: chain})
	if _, foreign := errors.AsType[x509.UnknownAuthorityError](err); !foreign {
		return nil
	}

	return field.Errorf("%s (%s) is not signed by a CA in %s (%s); add the issuing CA's certificate to that file",
		fieldOf(role)+".Cert", describe(o.certificateOf(role).Cert), authoritiesField, describe(o.CAFile))
}

// permitsUsage reports whether c permits the given usage. A certificate with no extended key
// usages permits all.
func permitsUsage(c *x509.Certificate, use x509.ExtKeyUsage) bool {
	if len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0 {
		return true
	}
	return slices.Contains(c.ExtKeyUsage, use) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

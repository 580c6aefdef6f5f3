package security

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/gdask/gdask/sdk/helper/field"
)

// TLS holds the configurations that a cluster component uses to connect and listen. Both
// sides of a connection must present a certificate signed by a CA in Options.CAFile. As
// in Dask, host names are not verified, since clusters use IP addresses.
//
// Certificates are reloaded when their files change. Existing connections are not
// affected.
type TLS struct {
	// Client is used for outgoing connections.
	Client *tls.Config

	// Server is used for incoming connections and requires a client certificate. Each
	// connection is configured by GetConfigForClient, so changing other fields has no
	// effect.
	Server *tls.Config

	missing error // why the configurations are unavailable
}

// Check returns nil if the configurations are available, and otherwise an error that
// explains what to set. It may be called on a nil *TLS.
func (t *TLS) Check() error {
	if t == nil {
		return field.Errorf("TLS requires certificates, but none are configured; set %s and the related options, "+
			"or generate certificates for a local cluster with --security, security: true in a config file, "+
			"or security.Temporary in Go", authoritiesField)
	}
	return t.missing
}

// WithProtocols returns a copy of t that negotiates the given ALPN protocols, as QUIC requires.
func (t *TLS) WithProtocols(names ...string) *TLS {
	clone := *t
	clone.Client = t.Client.Clone()
	clone.Server = t.Server.Clone()
	clone.Client.NextProtos = names
	clone.Server.NextProtos = names

	if getConfig := t.Server.GetConfigForClient; getConfig != nil {
		clone.Server.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			config, err := getConfig(hello)
			if err != nil || config == nil {
				return config, err
			}

			config = config.Clone()
			config.NextProtos = names
			return config, nil
		}
	}

	return &clone
}

// TLS returns the TLS configurations for a role, or nil if the options contain no
// certificates. If there are certificates only for other roles, [TLS.Check] reports that
// on the result.
func (o Options) TLS(role Role) (*TLS, error) {
	base, err := o.baseConfig()
	if err != nil {
		return nil, err
	}

	if !o.HasCertificates() {
		return nil, nil //nolint:nilnil // TLS is optional
	}

	cert := o.certificateOf(role)
	switch {
	case o.CAFile == "":
		missing := field.Errorf("%s requires the cluster's CA certificates; set %s",
			fieldOf(role)+".Cert", authoritiesField)
		return &TLS{missing: missing}, nil
	case cert.Cert == "":
		missing := field.Errorf("%s is set, but TLS also requires a %s certificate; set %s",
			authoritiesField, role, fieldOf(role)+".Cert")
		return &TLS{missing: missing}, nil
	}

	c := &certificates{role: role, authorities: o.CAFile, own: cert, base: base}
	if err := c.load(); err != nil {
		return nil, err
	}
	return &TLS{Client: c.clientConfig(), Server: c.serverConfig()}, nil
}

// baseConfig returns the settings shared by all roles.
func (o Options) baseConfig() (*tls.Config, error) {
	c := &tls.Config{
		MinVersion: tls.VersionTLS12,
		// Connections are long-lived and carry large messages, so small initial records
		// and unused session tickets would only add overhead.
		DynamicRecordSizingDisabled: true,
		SessionTicketsDisabled:      true,
	}

	var err error
	if c.CipherSuites, err = parseCiphers(o.Ciphers); err != nil {
		return nil, err
	}

	if o.MinVersion != "" {
		if c.MinVersion, err = parseVersion("Security.MinVersion", o.MinVersion); err != nil {
			return nil, err
		}
	}

	if o.MaxVersion != "" {
		if c.MaxVersion, err = parseVersion("Security.MaxVersion", o.MaxVersion); err != nil {
			return nil, err
		}
		if c.MaxVersion < c.MinVersion {
			return nil, field.Errorf("%s (%s) is lower than %s (%s); raise or unset it",
				field.Name("Security.MaxVersion"), o.MaxVersion, field.Name("Security.MinVersion"), o.MinVersion)
		}
	}

	return c, nil
}

func parseVersion(name field.Name, text string) (uint16, error) {
	switch text {
	case "1.2":
		return tls.VersionTLS12, nil
	case "1.3":
		return tls.VersionTLS13, nil
	}
	return 0, field.Errorf("invalid %s %q: must be 1.2 or 1.3", name, text)
}

func (c *certificates) clientConfig() *tls.Config {
	config := c.base.Clone()
	config.InsecureSkipVerify = true //nolint:gosec // skips Go's check, which requires host names; checkServer verifies the chain
	config.VerifyConnection = c.checkServer
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		latest := c.latest()
		return &latest.own, nil
	}
	return config
}

func (c *certificates) serverConfig() *tls.Config {
	config := c.base.Clone()
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.latest().server, nil }
	return config
}

// checkServer verifies that the server's certificate is signed by a trusted CA and is
// valid for server authentication.
func (c *certificates) checkServer(s tls.ConnectionState) error {
	options := x509.VerifyOptions{
		Roots:         c.latest().authorities,
		Intermediates: x509.NewCertPool(),
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, cert := range s.PeerCertificates[1:] {
		options.Intermediates.AddCert(cert)
	}

	_, err := s.PeerCertificates[0].Verify(options)
	return err
}

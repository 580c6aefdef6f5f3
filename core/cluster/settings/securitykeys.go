package settings

import (
	"errors"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/security"
)

func (s *Settings) securityKeys(k *config.Keys) {
	o := &s.Security
	config.Map(k, "websocket-headers",
		"HTTP headers to send when connecting over ws or wss, such as Authorization for a proxy", config.Text,
		&o.Headers).CaseSensitive()

	parseSecurity := func(v any) (bool, error) {
		if _, isMapping := v.(map[string]any); isMapping {
			return false, config.Advice("must be true or false; configure your own certificates under distributed.comm.tls")
		}
		return config.Bool(v)
	}
	config.Var(k, "security", "encrypt a cluster's connections with generated certificates, which a restarted scheduler reuses; "+
		"a cluster that starts workers on other machines always does so, unless protocol or certificates are set",
		parseSecurity, &s.temporaryCertificates)

	const prefix = "distributed.comm."
	config.Var(k, prefix+"require-encryption", "reject protocols that send unencrypted data over the network; if not set, "+
		"true when distributed.comm.tls has certificates",
		optionalBool, &s.requireEncryption).Default(nil)

	k.Text(prefix+"tls.ca-file", "CA certificates that signed the cluster's certificates, as a PEM file path or PEM text",
		&o.CAFile).WorkingPath()
	k.Text(prefix+"tls.ciphers", `TLS 1.2 ciphers, as colon-separated OpenSSL names; "" allows all secure ciphers`,
		&o.Ciphers)
	k.Text(prefix+"tls.min-version", `minimum TLS version: 1.2 or 1.3; "" means 1.2`, &o.MinVersion).OneOf("1.2", "1.3")
	k.Text(prefix+"tls.max-version", `maximum TLS version: 1.2 or 1.3; "" for no limit`, &o.MaxVersion).OneOf("1.2", "1.3")

	roles := []struct {
		name        string
		certificate *security.Certificate
	}{{"client", &o.Client}, {"scheduler", &o.Scheduler}, {"worker", &o.Worker}}
	for _, role := range roles {
		k.Text(prefix+"tls."+role.name+".cert",
			"TLS certificate of the "+role.name+", as a PEM file path or PEM text", &role.certificate.Cert).WorkingPath()
		k.Text(prefix+"tls."+role.name+".key",
			"private key of the "+role.name+` certificate, as a PEM file path or PEM text; "" if cert includes it`,
			&role.certificate.Key).WorkingPath()
	}
}

// setSecurity selects the certificates for a cluster started by this command. Temporary
// certificates are generated later, in ClusterOptions.
func (s *Settings) setSecurity() error {
	o := &s.Security
	configured := hasClusterCertificates(*o)
	if s.temporaryCertificates && configured {
		return field.Errorf("%s generates certificates, but %s already provides them; remove one of the two",
			field.Name("security"), field.Name("distributed.comm.tls"))
	}

	o.RequireEncryption = s.temporaryCertificates || configured
	if s.requireEncryption != nil {
		o.RequireEncryption = *s.requireEncryption
	}

	s.Options.Security = *o
	if !configured { // client-only certificates are for other clusters
		s.Options.Security.CAFile = ""
		s.Options.Security.Client = security.Certificate{}
	}
	return nil
}

// hasClusterCertificates reports whether o has certificates for a scheduler and workers.
// Client-only certificates are for connecting to another cluster and must not prevent
// this command from starting one.
func hasClusterCertificates(o security.Options) bool {
	none := security.Certificate{}
	return o.HasCertificates() && (o.Client == none || o.Scheduler != none || o.Worker != none)
}

// HasTemporaryCertificates reports whether a scheduler started by this command generates
// certificates.
func (s *Settings) HasTemporaryCertificates() bool { return s.temporaryCertificates }

// RejectTemporaryCertificates returns an error if the security key is set. It is for
// workers whose scheduler generated no certificates, or whose scheduler file they cannot
// read.
func (s *Settings) RejectTemporaryCertificates(command string) error {
	if !s.temporaryCertificates {
		return nil
	}
	return field.Errorf("%s requires a scheduler with generated certificates, but `%s` found none for this user on this "+
		"machine; start the scheduler with this key first, pass its --scheduler-file, or provide certificates with "+
		"--tls-ca-file, --tls-cert and --tls-key or under distributed.comm.tls", field.Name("security"), command)
}

// CheckCertificates validates the certificates of the given roles before anything starts.
func (s *Settings) CheckCertificates(roles ...security.Role) error {
	var errs []error
	for _, role := range roles {
		errs = append(errs, s.Security.CheckCertificate(role))
		// The components started by this command connect to each other.
		if len(roles) > 1 && role != security.Client {
			errs = append(errs, s.Security.CheckAuthority(role))
		}
	}
	return errors.Join(errs...)
}

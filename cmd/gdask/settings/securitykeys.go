package settings

import (
	"errors"

	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/security"
)

func (s *Settings) securityKeys(k *config.Keys) {
	o := &s.Security
	config.Map(k, "websocket-headers", "headers of HTTP that are sent with each request for a connection by ws or wss, such as Authorization for a proxy", config.Text, &o.Headers).CaseSensitive()
	config.Var(k, "security", "encrypt the connections of a cluster on this machine with certificates that are made when it starts, and are valid for 30 days; those of a scheduler alone are kept for the next one at its address", func(v any) (bool, error) {
		if _, isMapping := v.(map[string]any); isMapping {
			return false, config.Advice("give true or false; certificates of your own are for distributed.comm.tls")
		}
		return config.Bool(v)
	}, &s.temporaryCertificates)
	const prefix = "distributed.comm."
	config.Var(k, prefix+"require-encryption", "refuse protocols that send readable bytes over a network; not set: true when there are certificates below distributed.comm.tls",
		optionalBool, &s.requireEncryption).Default(nil)
	k.Text(prefix+"tls.ca-file", "certificates of the authorities that have signed those of the cluster: path of a PEM file, or PEM text", &o.CAFile)
	k.Text(prefix+"tls.ciphers", `ciphers for TLS 1.2: names of OpenSSL between colons; "" for all that are safe`, &o.Ciphers)
	k.Text(prefix+"tls.min-version", `oldest version of TLS that is accepted: 1.2 or 1.3; "" is 1.2`, &o.MinVersion).OneOf("1.2", "1.3")
	k.Text(prefix+"tls.max-version", `newest version of TLS that is accepted: 1.2 or 1.3; "" for no limit`, &o.MaxVersion).OneOf("1.2", "1.3")
	for _, role := range []struct {
		name        string
		certificate *security.Certificate
	}{{"client", &o.Client}, {"scheduler", &o.Scheduler}, {"worker", &o.Worker}} {
		k.Text(prefix+"tls."+role.name+".cert", "certificate of a "+role.name+": path of a PEM file, or PEM text", &role.certificate.Cert)
		k.Text(prefix+"tls."+role.name+".key", "private key of a "+role.name+`'s certificate: path of a PEM file, or PEM text; "" when the cert has it, too`, &role.certificate.Key)
	}
}

// setSecurity selects the certificates for a cluster started by this command. Temporary
// certificates are generated later, in ClusterOptions.
func (s *Settings) setSecurity() error {
	o := &s.Security
	given := hasClusterCertificates(*o)
	if s.temporaryCertificates && given {
		return field.Errorf("%s makes certificates, but there are some in %s; remove one of them", field.Name("security"), field.Name("distributed.comm.tls"))
	}
	o.RequireEncryption = s.temporaryCertificates || given
	if s.requireEncryption != nil {
		o.RequireEncryption = *s.requireEncryption
	}
	s.Options.Security = *o
	if !given { // client-only certificates are for other clusters
		s.Options.Security.CAFile, s.Options.Security.Client = "", security.Certificate{}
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

// RefuseTemporaryCertificates returns an error if the security key is set. It is for
// workers whose scheduler generated no certificates, or whose scheduler file they cannot
// read.
func (s *Settings) RefuseTemporaryCertificates(command string) error {
	if !s.temporaryCertificates {
		return nil
	}
	return field.Errorf("%s needs a scheduler that has made certificates, and `%s` finds none of this user on this machine; start the scheduler with this key first, "+
		"name its --scheduler-file, or give certificates by --tls-ca-file, --tls-cert and --tls-key, or by the keys below distributed.comm.tls", field.Name("security"), command)
}

// CheckCertificates validates the certificates of the given roles before anything starts.
func (s *Settings) CheckCertificates(roles ...security.Role) error {
	var errs []error
	for _, role := range roles {
		errs = append(errs, s.Security.CheckCertificate(role))
		if len(roles) > 1 && role != security.Client { // the components started by this command connect to each other
			errs = append(errs, s.Security.CheckAuthority(role))
		}
	}
	return errors.Join(errs...)
}

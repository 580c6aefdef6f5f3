// Package security protects a cluster from unauthorized access. It provides TLS
// certificates, and token authentication for peers that connect without TLS.
//
// TLS throughput is bounded by Go's AES implementation, at about 4 GB/s per core at each
// end. For a comparison with plain TCP, see core/BENCHMARKS.md.
package security

import "fmt"

// Options configures how cluster components secure their connections. It corresponds to
// Dask's Security object, with the addition of a token. The zero value uses no
// certificates and the current user's token.
//
// Certificate and key fields accept either the path of a PEM file or the PEM text itself.
type Options struct {
	// RequireEncryption rejects protocols that send plaintext over a network, both for
	// listening and for connecting.
	RequireEncryption bool `json:"require_encryption,omitempty"`

	// CAFile holds the certificates of the CAs that signed the cluster's certificates.
	CAFile string `json:"ca_file,omitempty"`

	// Ciphers is a colon-separated list of OpenSSL cipher names. If empty, Go's defaults
	// are used. It applies only to TLS 1.2.
	Ciphers string `json:"ciphers,omitempty"`

	// MinVersion and MaxVersion limit the TLS version to "1.2" or "1.3". By default the
	// minimum is 1.2 and there is no maximum.
	MinVersion string `json:"min_version,omitempty"`
	MaxVersion string `json:"max_version,omitempty"`

	// Client, Scheduler and Worker are the certificates for each role. A component needs
	// only its own.
	Client    Certificate `json:"client,omitzero"`
	Scheduler Certificate `json:"scheduler,omitzero"`
	Worker    Certificate `json:"worker,omitzero"`

	// Token authenticates peers that run on another machine or as another user. If empty,
	// it is read from TokenFile. A client may use the cluster's [ReadOnlyToken] instead.
	Token string `json:"token,omitempty"`

	// TokenFile is the path of the token file, which is created if it does not exist. The
	// default is gdask/token in $XDG_CONFIG_HOME or ~/.config.
	TokenFile string `json:"token_file,omitempty"`

	// Headers are sent with every ws and wss connection request, for example to
	// authenticate with a proxy.
	Headers map[string]string `json:"headers,omitempty"`

	// AllowUnauthenticated lets anyone who can connect run code on the cluster.
	AllowUnauthenticated bool `json:"allow_unauthenticated,omitempty"`
}

// Certificate identifies a cluster component.
type Certificate struct {
	Cert string `json:"cert,omitempty"`
	Key  string `json:"key,omitempty"` // private key; empty if included in Cert
}

// Role is the type of cluster component that uses the options.
type Role string

// Cluster roles.
const (
	Client    Role = "client"
	Scheduler Role = "scheduler"
	Worker    Role = "worker"
)

// HasCertificates reports whether any certificate, key or CA is configured.
func (o Options) HasCertificates() bool {
	return o.CAFile != "" || o.Client != Certificate{} || o.Scheduler != Certificate{} || o.Worker != Certificate{}
}

// ForWorkers returns the options for worker processes, with the scheduler and client keys
// removed. Tasks connect using their worker's certificate.
func (o Options) ForWorkers() Options {
	o.Scheduler = Certificate{}
	o.Client = Certificate{}
	return o
}

// ForClients returns the options for clients, with the scheduler and worker keys removed.
func (o Options) ForClients() Options {
	o.Scheduler = Certificate{}
	o.Worker = Certificate{}
	return o
}

// WithDefaults returns o with unset options filled in from others. The token, the headers
// and the TLS settings are each taken as a whole from one side.
func (o Options) WithDefaults(others Options) Options {
	if o.Token == "" && o.TokenFile == "" {
		o.Token = others.Token
		o.TokenFile = others.TokenFile
	}
	if len(o.Headers) == 0 {
		o.Headers = others.Headers
	}

	if !o.HasCertificates() {
		o.CAFile = others.CAFile
		o.Client = others.Client
		o.Scheduler = others.Scheduler
		o.Worker = others.Worker
		o.Ciphers = others.Ciphers
		o.MinVersion = others.MinVersion
		o.MaxVersion = others.MaxVersion
	}

	o.RequireEncryption = o.RequireEncryption || others.RequireEncryption
	o.AllowUnauthenticated = o.AllowUnauthenticated || others.AllowUnauthenticated
	return o
}

// String describes the options without revealing secrets.
func (o Options) String() string {
	return fmt.Sprintf("security.Options{RequireEncryption:%t CAFile:%s Client:%v Scheduler:%v Worker:%v}",
		o.RequireEncryption, describe(o.CAFile), o.Client, o.Scheduler, o.Worker)
}

// GoString is like String. It is used by the %#v verb.
func (o Options) GoString() string { return o.String() }

// String describes the certificate without revealing its key.
func (c Certificate) String() string {
	return fmt.Sprintf("{%s %s}", describe(c.Cert), describe(c.Key))
}

// GoString is like String. It is used by the %#v verb.
func (c Certificate) GoString() string { return c.String() }

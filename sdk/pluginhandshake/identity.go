package pluginhandshake

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// ClientCertEnv is the environment variable that holds the parent's PEM certificate. If
// it is set, the plugin must serve TLS, accept only that client, and include its own
// certificate in its handshake line.
const ClientCertEnv = "PLUGIN_CLIENT_CERT"

// serverName is the name in both ends' certificates, since a Unix socket has no host name.
const serverName = "localhost"

// The validity period of an identity. gRPC reconnects after idle periods, so the
// certificate must outlast any process and tolerate the clock being set back.
const (
	validBefore = 24 * time.Hour
	validFor    = 30 * 365 * 24 * time.Hour
)

// Identity is a certificate and key that one end of a control connection generates for
// that connection only. The two ends exchange certificates over private channels: the
// parent through [ClientCertEnv], and the plugin through its handshake line.
type Identity struct {
	certificate tls.Certificate
}

// NewIdentity generates an identity. It uses a P-256 key because gRPC's C core, which
// Python, C++, Ruby and others use, rejects the P-521 keys in go-plugin's own
// certificates.
func NewIdentity() (*Identity, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	serialLimit := new(big.Int).Lsh(big.NewInt(1), 127)
	serial, err := rand.Int(rand.Reader, serialLimit)
	if err != nil {
		return nil, err
	}

	now := time.Now()
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: serverName, Organization: []string{"gdask"}},
		DNSNames:              []string{serverName},
		NotBefore:             now.Add(-validBefore),
		NotAfter:              now.Add(validFor),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}

	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("generate certificate: %w", err)
	}
	return &Identity{tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}}, nil
}

// PEM returns the certificate in PEM format, for [ClientCertEnv].
func (i *Identity) PEM() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.DER()}))
}

// DER returns the certificate in DER format, for [Line.Certificate].
func (i *Identity) DER() []byte { return i.certificate.Certificate[0] }

// ClientTLS returns the parent's TLS configuration, which only trusts the given plugin
// certificate. If plugin is nil, the caller can set RootCAs later.
func (i *Identity) ClientTLS(plugin *x509.Certificate) *tls.Config {
	c := &tls.Config{
		Certificates: []tls.Certificate{i.certificate},
		ServerName:   serverName,
		MinVersion:   tls.VersionTLS12,
	}
	if plugin != nil {
		c.RootCAs = x509.NewCertPool()
		c.RootCAs.AddCert(plugin)
	}
	return c
}

// ServerTLS returns the plugin's TLS configuration. parent is the value of [ClientCertEnv].
func (i *Identity) ServerTLS(parent string) (*tls.Config, error) {
	clients := x509.NewCertPool()
	if !clients.AppendCertsFromPEM([]byte(parent)) {
		return nil, errors.New(ClientCertEnv + " does not contain a valid certificate")
	}

	return &tls.Config{
		Certificates: []tls.Certificate{i.certificate},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    clients,
		MinVersion:   tls.VersionTLS12,
	}, nil
}

package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"time"
)

// temporaryLifetime is the validity period of the certificates that Temporary generates. A running
// cluster cannot renew them, so it must exceed any cluster's life.
const temporaryLifetime = 10 * 365 * 24 * time.Hour

// Temporary returns options that require encryption, with newly generated certificates
// for a cluster started by this process. The certificates exist only in the memory of the
// cluster's processes. They are valid for ten years.
//
// Each role has its own certificate, and the client certificate cannot be used to act as
// a scheduler or worker. The CA's key is discarded, so no further certificates can be
// issued.
func Temporary() (Options, error) {
	o := Options{RequireEncryption: true}
	authority, err := newAuthority()
	if err != nil {
		return o, err
	}
	o.CAFile = encodePEM("CERTIFICATE", authority.cert.Raw)

	clientAndServer := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
	if o.Scheduler, err = authority.sign(Scheduler, clientAndServer); err != nil {
		return o, err
	}
	if o.Worker, err = authority.sign(Worker, clientAndServer); err != nil {
		return o, err
	}

	clientOnly := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	o.Client, err = authority.sign(Client, clientOnly)
	return o, err
}

// authority is a certificate authority.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority() (*authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("security: generate key: %w", err)
	}

	template := newTemplate("gdask temporary authority")
	template.IsCA = true
	template.BasicConstraintsValid = true
	template.KeyUsage = x509.KeyUsageCertSign

	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("security: create CA certificate: %w", err)
	}

	cert, err := x509.ParseCertificate(der)
	return &authority{cert: cert, key: key}, err
}

// sign generates a key and certificate for a role.
func (a *authority) sign(role Role, usages []x509.ExtKeyUsage) (Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Certificate{}, fmt.Errorf("security: generate key: %w", err)
	}

	template := newTemplate("gdask " + string(role))
	template.DNSNames = []string{"gdask-" + string(role)}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = usages

	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, key.Public(), a.key)
	if err != nil {
		return Certificate{}, fmt.Errorf("security: create certificate: %w", err)
	}

	private, err := x509.MarshalPKCS8PrivateKey(key)
	return Certificate{Cert: encodePEM("CERTIFICATE", der), Key: encodePEM("PRIVATE KEY", private)}, err
}

// newTemplate returns a certificate template that is backdated by a day to allow for
// clock skew, including a host whose clock was set in the wrong time zone.
func newTemplate(name string) *x509.Certificate {
	now := time.Now()
	serialLimit := new(big.Int).Lsh(big.NewInt(1), 127)
	serial, _ := rand.Int(rand.Reader, serialLimit) // never fails

	return &x509.Certificate{
		SerialNumber: serial.Add(serial, big.NewInt(1)),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    now.Add(-24 * time.Hour),
		NotAfter:     now.Add(temporaryLifetime),
	}
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

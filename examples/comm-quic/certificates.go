package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"sync"
	"time"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/security"
)

// tlsConfig returns the cluster's TLS configuration. QUIC requires TLS, so a cluster
// without certificates uses an unverified self-signed certificate and relies on its token
// for authentication.
func tlsConfig(ctx context.Context) (*security.TLS, error) {
	c := comm.Certificates(ctx)
	if c == nil {
		cert, err := selfSignedCertificate()
		if err != nil {
			return nil, err
		}

		c = &security.TLS{
			Server: &tls.Config{Certificates: []tls.Certificate{cert}},
			Client: &tls.Config{InsecureSkipVerify: true},
		}
	}
	return c.WithProtocols("gdask"), c.Check()
}

// selfSignedCertificate returns this process's self-signed certificate.
var selfSignedCertificate = sync.OnceValues(func() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}

	template := x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(10, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, key.Public(), key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
})

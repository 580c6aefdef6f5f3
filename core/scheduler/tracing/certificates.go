package tracing

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
)

// maxPEMSize is far above the size of a bundle of all public certificate authorities.
const maxPEMSize = 4 << 20

// tlsConfig returns the TLS configuration for the collector at u. An unusable file is an
// error, because ignoring it would trust other authorities than the user selected.
func (e environment) tlsConfig(u *url.URL) (*tls.Config, error) {
	file := func(suffix string) pemFile {
		variable, path := e.first(exporterVariables(suffix))
		if path != "" && u.Scheme != "https" {
			e.log.Warn("ignoring environment variable", "variable", variable, "reason", "the endpoint does not use https")
			return pemFile{}
		}
		return pemFile{variable: variable, path: path}
	}

	authority := file("CERTIFICATE")
	certificate := file("CLIENT_CERTIFICATE")
	key := file("CLIENT_KEY")

	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if authority.path != "" {
		data, err := authority.read()
		if err != nil {
			return nil, err
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(data) {
			return nil, fmt.Errorf("%s: %s contains no PEM certificate", authority.variable, authority.path)
		}
	}

	if certificate.path == "" && key.path == "" {
		return config, nil
	}
	if certificate.path == "" || key.path == "" {
		return nil, errors.New("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY must be set together")
	}

	// Each connection reloads the files, so that renewing them needs no restart.
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return loadKeyPair(certificate, key)
	}

	_, err := loadKeyPair(certificate, key)
	return config, err
}

func loadKeyPair(certificate, key pemFile) (*tls.Certificate, error) {
	certificatePEM, err := certificate.read()
	if err != nil {
		return nil, err
	}

	keyPEM, err := key.read()
	if err != nil {
		return nil, err
	}

	pair, err := tls.X509KeyPair(certificatePEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", certificate.variable, key.variable, err)
	}
	return &pair, nil
}

// pemFile is a file named by an environment variable.
type pemFile struct{ variable, path string }

// read returns the file's contents. Its errors omit the path, which may be the key itself,
// set by mistake.
func (f pemFile) read() (data []byte, err error) {
	info, err := os.Stat(f.path)
	if err == nil && (!info.Mode().IsRegular() || info.Size() > maxPEMSize) {
		err = fmt.Errorf("not a regular file of at most %d MiB", maxPEMSize>>20)
	}

	if err == nil {
		data, err = os.ReadFile(f.path)
		if err == nil {
			return data, nil
		}
	}

	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	return nil, fmt.Errorf("%s must be the path of a PEM file: %w", f.variable, err)
}

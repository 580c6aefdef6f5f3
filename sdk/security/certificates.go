package security

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// certificates holds one cluster component's certificates and reloads them when their
// files change.
type certificates struct {
	role        Role
	authorities string // path or PEM text, like the fields of own
	own         Certificate
	base        *tls.Config

	mu     sync.Mutex
	files  []os.FileInfo // file metadata as of the last load
	loaded loadedCertificates
}

// loadedCertificates holds the certificates in the forms that package tls needs.
type loadedCertificates struct {
	own         tls.Certificate
	authorities *x509.CertPool
	server      *tls.Config
}

// load reads the certificates for the first time.
func (c *certificates) load() (err error) {
	c.files = c.stat()
	c.loaded, err = c.read()
	return err
}

// latest returns the current certificates, reloading them if their files have changed. If
// the new ones are unusable, it logs the error once and returns the old ones.
func (c *certificates) latest() loadedCertificates {
	c.mu.Lock()
	defer c.mu.Unlock()

	files := c.stat()
	if slices.EqualFunc(files, c.files, isSameFile) {
		return c.loaded
	}

	c.files = files
	loaded, err := c.read()
	if err != nil {
		hclog.L().Error("failed to reload certificates, continuing to use the old ones", "role", c.role, "error", err)
		return c.loaded
	}

	c.loaded = loaded
	return loaded
}

// stat returns the metadata of the certificate files, with nil for missing files.
func (c *certificates) stat() []os.FileInfo {
	var infos []os.FileInfo
	for _, source := range []string{c.authorities, c.own.Cert, c.own.Key} {
		if source != "" && !isPEM(source) {
			info, _ := os.Stat(source) // read reports any error
			infos = append(infos, info)
		}
	}
	return infos
}

func isSameFile(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

func (c *certificates) read() (loaded loadedCertificates, err error) {
	if loaded.authorities, err = readAuthorities(authoritiesField, c.authorities); err != nil {
		return loaded, err
	}
	if loaded.own, err = c.own.read(fieldOf(c.role)); err != nil {
		return loaded, err
	}

	loaded.server = c.base.Clone()
	loaded.server.Certificates = []tls.Certificate{loaded.own}
	loaded.server.ClientAuth = tls.RequireAndVerifyClientCert
	loaded.server.ClientCAs = loaded.authorities
	return loaded, nil
}

// read loads the certificate and its private key. The name identifies the certificate in errors.
func (c Certificate) read(name field.Name) (tls.Certificate, error) {
	cert, err := readPEM(name+".Cert", c.Cert)
	if err != nil {
		return tls.Certificate{}, err
	}

	key := cert
	if c.Key != "" {
		if key, err = readPEM(name+".Key", c.Key); err != nil {
			return tls.Certificate{}, err
		}
	}

	pair, err := tls.X509KeyPair(cert, key)
	switch {
	case err != nil && c.Key == "":
		return pair, field.Errorf("%s (%s) must include the private key unless %s is set: %w",
			name+".Cert", describe(c.Cert), name+".Key", err)
	case err != nil:
		return pair, field.Errorf("%s (%s) and %s (%s) are not a valid key pair: %w; "+
			"use the private key that matches the certificate",
			name+".Cert", describe(c.Cert), name+".Key", describe(c.Key), err)
	}

	return pair, nil
}

// readAuthorities loads the CA certificates. The name identifies the option in errors.
func readAuthorities(name field.Name, source string) (*x509.CertPool, error) {
	text, err := readPEM(name, source)
	if err != nil {
		return nil, err
	}

	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, field.Errorf("%s (%s) contains no PEM certificates", name, describe(source))
	}
	return pool, nil
}

// WithText returns the TLS and proxy options that a role needs, with each certificate and
// key path replaced by the file's contents. The result can be used by a process that has
// no permission to read the files.
func (o Options) WithText(role Role) (Options, error) {
	out := Options{
		RequireEncryption: o.RequireEncryption,
		Headers:           o.Headers,
		CAFile:            o.CAFile,
		Ciphers:           o.Ciphers,
		MinVersion:        o.MinVersion,
		MaxVersion:        o.MaxVersion,
	}

	cert := o.certificateOf(role)
	sources := map[field.Name]*string{
		authoritiesField:        &out.CAFile,
		fieldOf(role) + ".Cert": &cert.Cert,
		fieldOf(role) + ".Key":  &cert.Key,
	}
	for name, source := range sources {
		if *source == "" {
			continue
		}

		text, err := readPEM(name, *source)
		if err != nil {
			return Options{}, err
		}
		*source = string(text)
	}

	switch role {
	case Client:
		out.Client = cert
	case Scheduler:
		out.Scheduler = cert
	case Worker:
		out.Worker = cert
	}

	return out, nil
}

// WithAbsolutePaths returns a copy of o with absolute certificate paths, for use by
// processes with a different working directory.
func (o Options) WithAbsolutePaths() Options {
	sources := []*string{
		&o.CAFile,
		&o.Client.Cert, &o.Client.Key,
		&o.Scheduler.Cert, &o.Scheduler.Key,
		&o.Worker.Cert, &o.Worker.Key,
	}

	for _, source := range sources {
		if *source == "" || isPEM(*source) {
			continue
		}
		if path, err := filepath.Abs(*source); err == nil {
			*source = path
		}
	}

	return o
}

// maxPEMMebibytes is the size limit of a PEM file. A system's whole CA bundle has about 200 kB.
const maxPEMMebibytes = 16

// readPEM returns source itself if it is PEM text, and otherwise the contents of the file
// it names. The name identifies the option in errors.
func readPEM(name field.Name, source string) ([]byte, error) {
	if isPEM(source) {
		return []byte(source), nil
	}

	b, err := fsutil.ReadSmall(source, maxPEMMebibytes)
	if errors.Is(err, fs.ErrNotExist) && !filepath.IsAbs(source) {
		dir, _ := os.Getwd() // best effort, for the message only
		return nil, field.Errorf("%s: file %q not found in working directory %s; use an absolute path", name, source, dir)
	}
	if err != nil {
		return nil, field.Errorf("%s: %w", name, err)
	}
	return b, nil
}

// isPEM reports whether source is PEM text rather than a file path. Text that has lost
// its line breaks must still be recognized, so that it does not leak into an error
// message as a path.
func isPEM(source string) bool {
	return strings.Contains(source, "\n") || strings.Contains(source, "-----BEGIN")
}

// describe returns source if it is a path, or a placeholder if it is PEM text.
func describe(source string) string {
	if isPEM(source) {
		return "PEM text"
	}
	return source
}

// certificateOf returns the certificate for a role.
func (o Options) certificateOf(role Role) Certificate {
	switch role {
	case Client:
		return o.Client
	case Scheduler:
		return o.Scheduler
	}
	return o.Worker
}

// authoritiesField is the name of Options.CAFile in errors. Every struct that holds an
// Options calls the field Security.
const authoritiesField field.Name = "Security.CAFile"

// fieldOf returns the name of a role's certificate in errors, such as Security.Worker.
func fieldOf(role Role) field.Name {
	return field.Name("Security." + strings.ToUpper(string(role[:1])) + string(role[1:]))
}

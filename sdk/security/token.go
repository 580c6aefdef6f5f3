package security

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/secrets"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// Environment variables that clients and workers use if the options do not specify a token.
const (
	TokenEnv     = "GDASK_TOKEN"
	TokenFileEnv = "GDASK_TOKEN_FILE" //nolint:gosec // not a credential
)

// minToken is the minimum token length.
const minToken = 20

// WithEnvironment returns o with the token from the environment, unless o already specifies one.
func (o Options) WithEnvironment(getenv func(name string) string) Options {
	token := Options{Token: strings.TrimSpace(getenv(TokenEnv))}
	if token.Token == "" {
		token.TokenFile = getenv(TokenFileEnv)
	}
	return o.WithDefaults(token)
}

// certificateVariables is the common part of Dask's TLS environment variables, following
// GDASK_ or DASK_.
const certificateVariables = "DISTRIBUTED__COMM__TLS__"

// WithClientCertificate returns o with client certificates taken from the same
// environment variables that Dask uses: DASK_DISTRIBUTED__COMM__TLS__CA_FILE, and the
// corresponding variables ending in CLIENT__CERT and CLIENT__KEY. If o already has
// certificates, it is returned unchanged.
func (o Options) WithClientCertificate(getenv func(name string) string) Options {
	if o.HasCertificates() {
		return o
	}

	get := func(name string) string {
		return cmp.Or(getenv("GDASK_"+certificateVariables+name), getenv("DASK_"+certificateVariables+name))
	}
	o.CAFile = get("CA_FILE")
	o.Client = Certificate{Cert: get("CLIENT__CERT"), Key: get("CLIENT__KEY")}
	return o
}

// Check returns an error if the token is short enough to be guessed.
func (o Options) Check() error {
	if n := len(o.Token); n > 0 && n < minToken {
		return field.Errorf("%s is too short: got %d characters, need at least %d; generate one with `openssl rand -hex 16`",
			field.Name("Security.Token"), n, minToken)
	}
	return nil
}

// configuredToken returns o.Token, which must not be empty.
func (o Options) configuredToken() (string, error) {
	if err := o.Check(); err != nil {
		return o.Token, err
	}

	secrets.Hide(o.Token)
	return o.Token, nil
}

// ReadToken returns the token with which a cluster component authenticates to others.
// From then on, the token is redacted from the logs and errors that this process serves.
func (o Options) ReadToken() (string, error) {
	if o.Token != "" {
		return o.configuredToken()
	}

	path, err := o.TokenPath()
	if err != nil {
		return "", err
	}

	text, _, err := readTokenFile(path)
	return text, err
}

// ReadOrCreateToken returns the token that a server requires, creating the token file if
// it does not exist.
func (o Options) ReadOrCreateToken() (string, error) {
	if o.Token != "" {
		return o.configuredToken()
	}

	path, err := o.TokenPath()
	if err != nil {
		return "", err
	}

	err = os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		_, err = secrets.ReadOrCreateFile(path)
	}
	if err != nil {
		return "", fmt.Errorf("create token file: %w; set %s or the token configuration key", err, TokenEnv)
	}

	text, owner, err := readTokenFile(path)
	if err != nil {
		return "", err
	}

	// The file's owner chose the token, and could use it to run code as this user.
	if owner > 0 && owner != os.Getuid() {
		return "", fmt.Errorf("token file %s is owned by UID %d, which would let that user run code as UID %d; "+
			"chown the file, or choose another with %s or the token-file configuration key",
			path, owner, os.Getuid(), TokenFileEnv)
	}
	return text, nil
}

// TokenPath returns the path of the token file, which is used if Token is empty. The file
// is created by ReadOrCreateToken.
func (o Options) TokenPath() (string, error) {
	if o.TokenFile != "" {
		return o.TokenFile, nil
	}

	path, err := userdirs.Config("token")
	if err != nil {
		return "", fmt.Errorf("locate token file: %w; set %s or the token configuration key", err, TokenEnv)
	}
	return path, nil
}

// readTokenFile returns the token in a file and the UID of the file's owner, or -1 if the
// owner is unknown.
func readTokenFile(path string) (text string, owner int, err error) {
	f, err := os.Open(path)
	if err != nil {
		return "", -1, fmt.Errorf("read token file: %w", err)
	}
	defer func() { _ = f.Close() }()

	st, err := f.Stat()
	if err != nil {
		return "", -1, fmt.Errorf("read token file: %w", err)
	}

	b, err := io.ReadAll(io.LimitReader(f, maxTokenFile))
	if err != nil {
		return "", -1, fmt.Errorf("read token file: %w", err)
	}

	text = strings.TrimSpace(string(b))

	// Only a read-only token is meant to be shared.
	accessibleByOthers := st.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows"
	if accessibleByOthers && !IsReadOnlyToken(text) {
		return "", -1, fmt.Errorf("token file %s is accessible by other users (mode %04o); run chmod 600 on it",
			path, st.Mode().Perm())
	}
	if len(text) < minToken {
		return "", -1, fmt.Errorf("token in %s is too short: got %d characters, need at least %d; "+
			"remove the file to generate a new token", path, len(text), minToken)
	}

	secrets.Hide(text)
	return text, process.OwnerUID(st), nil
}

// maxTokenFile is the maximum number of bytes read from a token file.
const maxTokenFile = 4096

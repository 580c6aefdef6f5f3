package pluginprocess

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"os"

	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// tlsProvider returns the TLS provider for go-plugin, or nil if the parent did not
// request TLS. go-plugin can generate its own certificate, but parents written in other
// languages cannot use it. Because go-plugin omits a custom certificate from the
// handshake line, tlsProvider intercepts the line and adds it.
func tlsProvider() (provider func() (*tls.Config, error), restore func(), err error) {
	parent := os.Getenv(pluginhandshake.ClientCertEnv)
	if parent == "" {
		return nil, func() {}, nil
	}

	identity, err := pluginhandshake.NewIdentity()
	if err != nil {
		return nil, nil, err
	}

	config, err := identity.ServerTLS(parent)
	if err != nil {
		return nil, nil, err
	}

	r, w, err := os.Pipe()
	if err != nil {
		return nil, nil, fmt.Errorf("create handshake pipe: %w", err)
	}

	stdout := os.Stdout
	os.Stdout = w // go-plugin replaces it after printing the handshake

	printed := make(chan struct{})
	go func() {
		defer close(printed)
		defer func() { _ = r.Close() }()
		printWithCertificate(bufio.NewReader(r), stdout, identity.DER())
	}()

	provider = func() (*tls.Config, error) { return config, nil }
	restore = func() {
		_ = w.Close()
		<-printed
		os.Stdout = stdout
	}
	return provider, restore, nil
}

// printWithCertificate copies the handshake line to stdout, adding this process's certificate.
func printWithCertificate(in *bufio.Reader, stdout *os.File, certificate []byte) {
	text, err := in.ReadString('\n')
	if err != nil {
		return // go-plugin failed and logs the reason
	}

	if line, err := pluginhandshake.ParseLine(text); err == nil {
		line.Certificate = certificate
		text = line.String() + "\n"
	}
	_, _ = stdout.WriteString(text)
}

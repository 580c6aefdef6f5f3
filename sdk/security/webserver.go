package security

import (
	"crypto/tls"

	"github.com/gdask/gdask/sdk/helper/field"
)

// WebServer holds the certificates for serving a dashboard over HTTPS. Each field is
// either the path of a PEM file or the PEM text itself.
type WebServer struct {
	Cert string // server certificate; empty for plain HTTP
	Key  string // private key; empty if included in Cert

	// CAFile holds the certificates of the CAs that sign user certificates. A user who
	// presents one is authenticated; other users can still view the pages.
	CAFile string
}

// webServerField is the name of a WebServer in errors. It matches the scheduler option.
const webServerField field.Name = "DashboardTLS"

// TLS returns the server's TLS configuration, or nil if no certificate is set. The files
// are reread for each new connection.
func (w WebServer) TLS() (*tls.Config, error) {
	if w.Cert == "" {
		if w.Key != "" || w.CAFile != "" {
			return nil, field.Errorf("%s is missing; set it, or unset %s and %s",
				webServerField+".Cert", webServerField+".Key", webServerField+".CAFile")
		}
		return nil, nil //nolint:nilnil // TLS is optional
	}

	first, err := w.read()
	if err != nil {
		return nil, err
	}

	config := first.Clone()
	config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		if latest, err := w.read(); err == nil {
			return latest, nil
		}
		return first, nil // the files are being replaced
	}
	return config, nil
}

func (w WebServer) read() (*tls.Config, error) {
	cert, err := Certificate{Cert: w.Cert, Key: w.Key}.read(webServerField)
	if err != nil {
		return nil, err
	}

	config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}}
	if w.CAFile != "" {
		config.ClientAuth = tls.VerifyClientCertIfGiven
		config.ClientCAs, err = readAuthorities(webServerField+".CAFile", w.CAFile)
	}
	return config, err
}

package pluginhandshake

import (
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"
)

// Line is the handshake line: the first line that a plugin prints to stdout, with fields
// separated by "|".
type Line struct {
	Core        string // version of the line format; always 1
	Version     string // bootstrap protocol version; see Bootstrap
	Network     string // always unix
	Address     string // socket path
	Protocol    string // always grpc
	Certificate []byte // the plugin's DER certificate, base64 on the line; empty without TLS
	Multiplex   string // go-plugin's multiplexing flag; "" unless requested
}

// coreVersion is the line format version that this package supports.
const coreVersion = "1"

// ParseLine parses a handshake line. Errors describe the expected format. If the line has
// an unsupported core version, only the version fields are returned.
func ParseLine(text string) (Line, error) {
	f := strings.Split(strings.TrimSpace(text), "|")
	if _, err := strconv.Atoi(f[0]); err == nil && len(f) > 1 && f[0] != coreVersion {
		return Line{Core: f[0], Version: f[1]}, nil
	}
	if len(f) < 5 || len(f) > 7 {
		return Line{}, fmt.Errorf("invalid handshake line %q on stdout: expected "+
			"core|app|network|address|protocol[|certificate[|multiplex]], such as 1|1|unix|/run/x/plugin1|grpc", shorten(text))
	}

	l := Line{Core: f[0], Version: f[1], Network: f[2], Address: f[3], Protocol: f[4]}
	if len(f) > 5 {
		var err error
		if l.Certificate, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(f[5], "=")); err != nil {
			return l, fmt.Errorf("field 6 of the handshake line is not valid base64: %w", err)
		}
	}

	if len(f) > 6 {
		l.Multiplex = f[6]
	}
	return l, nil
}

// String formats the line for go-plugin, without a trailing newline.
func (l Line) String() string {
	fields := []string{l.Core, l.Version, l.Network, l.Address, l.Protocol, base64.RawStdEncoding.EncodeToString(l.Certificate)}
	if l.Multiplex != "" {
		fields = append(fields, l.Multiplex)
	}
	return strings.Join(fields, "|")
}

// PeerCertificate returns the plugin's certificate.
func (l Line) PeerCertificate() (*x509.Certificate, error) {
	if len(l.Certificate) == 0 {
		return nil, fmt.Errorf("%s was set, but the handshake line has no certificate in field 6", ClientCertEnv)
	}

	c, err := x509.ParseCertificate(l.Certificate)
	if err != nil {
		return nil, fmt.Errorf("field 6 of the handshake line is not a valid certificate: %w", err)
	}
	return c, nil
}

// shorten truncates text for use in an error message.
func shorten(text string) string {
	const most = 200
	if len(text) > most {
		return text[:most] + "..."
	}
	return text
}

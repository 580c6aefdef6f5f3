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
	fields := strings.Split(strings.TrimSpace(text), "|")
	if _, err := strconv.Atoi(fields[0]); err == nil && len(fields) > 1 && fields[0] != coreVersion {
		return Line{Core: fields[0], Version: fields[1]}, nil
	}
	if len(fields) < 5 || len(fields) > 7 {
		return Line{}, fmt.Errorf("invalid handshake line %q on stdout: expected "+
			"core|app|network|address|protocol[|certificate[|multiplex]], such as 1|1|unix|/run/x/plugin1|grpc",
			shorten(text))
	}

	line := Line{Core: fields[0], Version: fields[1], Network: fields[2], Address: fields[3], Protocol: fields[4]}
	if len(fields) > 5 {
		encoded := strings.TrimRight(fields[5], "=")
		var err error
		if line.Certificate, err = base64.RawStdEncoding.DecodeString(encoded); err != nil {
			return line, fmt.Errorf("field 6 of the handshake line is not valid base64: %w", err)
		}
	}

	if len(fields) > 6 {
		line.Multiplex = fields[6]
	}
	return line, nil
}

// String formats the line for go-plugin, without a trailing newline.
func (l Line) String() string {
	certificate := base64.RawStdEncoding.EncodeToString(l.Certificate)
	fields := []string{l.Core, l.Version, l.Network, l.Address, l.Protocol, certificate}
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
	const maxLength = 200
	if len(text) > maxLength {
		return text[:maxLength] + "..."
	}
	return text
}

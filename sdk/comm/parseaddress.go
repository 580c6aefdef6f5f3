package comm

import (
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/net/idna"

	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/textutil"
)

// ReadAddress normalizes an address that a user typed or pasted from a link, log or
// document, such as " TCP://Host:8786/ ", "<tcp://10.0.0.1:8786>", "*:8786" or "::1". It
// returns an *AddressError if the input is ambiguous. Socket paths and plugin addresses
// are left unchanged. The port is not validated; use [SplitHostPort] for that.
func ReadAddress(text string) (string, error) {
	s := withoutQuotes(text)
	if strings.Trim(s, "/") == "" && text != "" { // an empty address could mean all interfaces
		return "", &AddressError{
			Address: text,
			Problem: "address is empty",
			Fix:     "use host:port, for example 127.0.0.1:8786, or omit the address",
		}
	}

	scheme := ""
	rest := s
	if before, after, ok := strings.CutLast(s, "://"); ok {
		scheme = SchemeName(before)
		rest = after
	}
	if scheme != "" && !slices.Contains(schemesWithHosts(), scheme) {
		return Join(scheme, rest), nil
	}

	host, path, hasPath := strings.Cut(rest, "/")
	address, err := readHostPort(text, host)
	if err != nil {
		return "", err
	}

	// Keep even an empty path for WebSockets, since proxies may route them by path.
	if hasPath && (path != "" || strings.HasPrefix(scheme, "ws")) {
		address += "/" + path
	}

	if scheme == "" {
		return address, nil
	}
	return Join(scheme, address), nil
}

// schemesWithHosts returns the schemes whose addresses are known to start with a host.
func schemesWithHosts() []string { return []string{"tcp", "tls", "ws", "wss", "http", "https"} }

// withoutQuotes strips surrounding whitespace, quotes and brackets from an address.
func withoutQuotes(text string) string {
	const (
		opening = "\"'`<(“„«"
		closing = "\"'`>)”“»"
	)

	text = strings.TrimFunc(text, isInvisible)
	if text == "" || strings.IndexAny(text, opening) != 0 {
		return text
	}

	_, size := utf8.DecodeRuneInString(text)
	text = strings.TrimRight(text[size:], ",;.")
	text = strings.TrimRight(text, closing)
	return strings.TrimSpace(text)
}

func isInvisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

var (
	spacesAroundColon = lazyregexp.New(` *: *`)
	spaceBeforePort   = lazyregexp.New(`^([^: ]+) ([0-9]+)$`)
)

// readHostPort normalizes s to host:port, a bare host, or a host with a port range. text
// is the original input, for error messages.
func readHostPort(text, s string) (string, error) {
	hasHost := !strings.HasPrefix(s, ":")
	if cleaned := strings.TrimRight(textutil.CleanInput(s), ">),;. "); cleaned != "" {
		s = cleaned
	}

	s = spacesAroundColon().ReplaceAllString(s, ":")
	s = spaceBeforePort().ReplaceAllString(s, "$1:$2")
	s = strings.ReplaceAll(s, "%25", "%") // URLs escape the % before an IPv6 zone

	// If cleaning removed the host, the rest must not be taken to mean all interfaces.
	if hasHost && strings.HasPrefix(s, ":") {
		return "", &AddressError{
			Address: text,
			Problem: "missing host before port",
			Fix:     "use host:port, for example 127.0.0.1" + s,
		}
	}

	if strings.Contains(s, " ") {
		return "", &AddressError{
			Address: text,
			Problem: "address contains whitespace",
			Fix:     "use host:port, for example 127.0.0.1:8786",
		}
	}

	last := strings.LastIndexByte(s, ':')
	withPort := last > 0 && isIPv6(s[:last]) && isNumber(s[last+1:])
	switch {
	case isIPv6(s) && withPort:
		return "", &AddressError{
			Address: text,
			Problem: "ambiguous IPv6 address, which may or may not include a port",
			Fix:     "use " + JoinHostPort(s, NoPort) + " or [" + s[:last] + "]" + s[last:],
		}
	case isIPv6(s):
		return JoinHostPort(s, NoPort), nil
	case withPort:
		return "[" + s[:last] + "]" + s[last:], nil
	case strings.HasPrefix(s, "["):
		return s, nil
	}

	host, port, hasPort := strings.Cut(s, ":")
	host, err := readHost(text, host)
	if hasPort {
		host += ":" + port
	}
	return host, err
}

func isIPv6(s string) bool {
	ip, err := netip.ParseAddr(s)
	return err == nil && ip.Is6()
}

// readHost returns a host name in the ASCII form used by DNS.
func readHost(text, host string) (string, error) {
	if host == "*" {
		return "0.0.0.0", nil
	}

	if name := strings.TrimSuffix(host, "."); name != "" {
		host = strings.ToLower(name)
	}

	if !strings.ContainsFunc(host, func(r rune) bool { return r > unicode.MaxASCII }) {
		return host, nil
	}

	ascii, err := idna.Lookup.ToASCII(host)
	if err != nil {
		return "", &AddressError{
			Address: text,
			Problem: "invalid host name",
			Err:     err,
			Fix:     "check the spelling or use an IP address",
		}
	}

	return ascii, nil
}

// ReadWebAddress returns the host:port of a web server. text is either an address
// accepted by [ReadAddress] or a URL such as http://127.0.0.1:8787/status. The host or
// the port may be missing from the result.
func ReadWebAddress(text string) (string, error) {
	address, err := ReadAddress(text)
	if err != nil {
		return "", err
	}

	scheme, rest := Split(address, "http")
	hostPort, path, _ := strings.Cut(rest, "/")
	switch {
	case scheme == "https":
		err = &AddressError{
			Address: text,
			Problem: "HTTPS cannot be enabled through the listen address",
			Fix:     "use " + hostPort + " and configure a certificate for the HTTP server",
		}
	case scheme != "http":
		err = &AddressError{Address: text, Problem: "browsers do not support protocol " + scheme, Fix: "use host:port"}
	case strings.Contains(path, "/"):
		err = &AddressError{
			Address: text,
			Problem: "the path suggests that this is a proxy URL",
			Fix:     "use the server's own host:port",
		}
	}

	return hostPort, err
}

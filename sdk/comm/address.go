package comm

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// DefaultScheme is the scheme used for addresses that do not specify one.
const DefaultScheme = "tcp"

// NoPort can be passed as a default port to require an explicit port.
const NoPort = -1

// Split splits "scheme://rest" into its two parts. If address has no scheme, Split
// returns defaultScheme, or [DefaultScheme] if that is empty.
func Split(address, defaultScheme string) (scheme, rest string) {
	if before, after, ok := strings.CutLast(address, "://"); ok { // split at the last separator, as Dask does
		return before, after
	}
	if defaultScheme == "" {
		defaultScheme = DefaultScheme
	}
	return defaultScheme, address
}

// Join is the inverse of [Split].
func Join(scheme, rest string) string { return scheme + "://" + rest }

// SchemeName normalizes a protocol name by stripping "://" and anything after it, so that
// "tcp://", "tcp" and "TCP" are equivalent. Plugin names are case-sensitive.
func SchemeName(protocol string) string {
	name, _, _ := strings.Cut(protocol, "://")
	name = strings.TrimSpace(name)
	if lower := strings.ToLower(name); isLocal(lower) || slices.Contains(schemesWithHosts(), lower) {
		return lower
	}
	return name
}

// SplitHostPort splits an address of the form "host:port", "host", "[v6]:port" or "[v6]",
// ignoring any scheme. If the port is missing, it returns defaultPort, or an error if
// defaultPort is [NoPort]. IPv6 addresses must be enclosed in brackets, which are
// stripped from the returned host.
func SplitHostPort(address string, defaultPort int) (host string, port int, err error) {
	_, rest := Split(address, "")
	host, portText, err := splitHost(address, rest)
	if err != nil {
		return "", 0, err
	}

	if portText == "" {
		if defaultPort == NoPort {
			return "", 0, &AddressError{
				Address: address,
				Problem: "missing port number",
				Fix:     "use host:port, for example " + exampleFor(host),
			}
		}
		return host, defaultPort, nil
	}

	port, err = parsePort(address, portText)
	return host, port, err
}

// exampleFor returns a complete example address, given only a host or only a port.
func exampleFor(host string) string {
	if isNumber(host) {
		return "127.0.0.1:" + host
	}
	return JoinHostPort(cmp.Or(host, "127.0.0.1"), 8786)
}

// splitHost splits rest, the address without its scheme, into host and port strings.
// Errors quote the full address.
func splitHost(address, rest string) (host, port string, err error) {
	if !strings.HasPrefix(rest, "[") {
		name, number, ok := strings.CutLast(rest, ":")
		if !ok {
			return rest, "", nil
		}
		if strings.Contains(name, ":") {
			return "", "", badBrackets(address, "too many colons")
		}
		return name, number, nil
	}

	host, tail, ok := strings.Cut(rest[1:], "]")
	switch {
	case !ok:
		return "", "", badBrackets(address, "missing closing bracket")
	case strings.Contains(host, "["):
		return "", "", badBrackets(address, "nested brackets")
	case tail == "":
		return host, "", nil
	case tail[0] != ':':
		return "", "", badBrackets(address, "unexpected characters after closing bracket")
	}

	return host, tail[1:], nil
}

func badBrackets(address, problem string) error {
	return &AddressError{
		Address: address,
		Problem: problem,
		Fix:     "enclose IPv6 addresses in brackets, for example [::1]:8786",
	}
}

func parsePort(address, text string) (int, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || text[0] == '+' {
		return 0, &AddressError{
			Address: address,
			Problem: "port " + strconv.Quote(text) + " must be a number between 0 and 65535",
			Fix:     "use host:port, for example 127.0.0.1:8786",
		}
	}
	return int(port), nil
}

// JoinHostPort is the inverse of [SplitHostPort]. It adds brackets if necessary and omits
// the port if it is [NoPort].
func JoinHostPort(host string, port int) string {
	if strings.Contains(host, ":") && !strings.HasPrefix(host, "[") {
		host = "[" + host + "]"
	}
	if port == NoPort {
		return host
	}
	return host + ":" + strconv.Itoa(port)
}

// IsLoopback reports whether address is reachable only from this machine, because it uses
// a loopback IP, localhost or a non-network scheme.
func IsLoopback(address string) bool {
	scheme, rest := Split(address, "")
	if isLocal(scheme) {
		return true
	}

	rest, _, _ = strings.Cut(rest, "/") // ws addresses may have a path
	host, _, err := SplitHostPort(rest, 0)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}

	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// isLocal reports whether a scheme's connections bypass the network.
func isLocal(scheme string) bool { return scheme == "inproc" || scheme == "unix" }

// probeAddress is a public address used only for route lookup. No packets are sent to it.
const probeAddress = "8.8.8.8:80"

// RoutableIP returns the IP address at which other machines can reach this one. It is the
// source address of the route to the Internet or, if there is no such route, the first
// address of an active interface. It falls back to 127.0.0.1.
func RoutableIP() string {
	// Connecting a UDP socket selects a route without sending anything.
	if conn, err := net.Dial("udp", probeAddress); err == nil {
		defer func() { _ = conn.Close() }()
		if a, ok := conn.LocalAddr().(*net.UDPAddr); ok && !a.IP.IsUnspecified() {
			return a.IP.String()
		}
	}

	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "127.0.0.1"
	}
	if ip := preferIPv4(addrs, net.IP.IsGlobalUnicast); ip != nil {
		return ip.String()
	}
	return "127.0.0.1"
}

package comm

import (
	"fmt"
	"net"
	"strconv"
	"strings"
)

// ListenArgs holds the flags and configuration that determine a listen address. Empty
// fields are unset.
type ListenArgs struct {
	Host      string // "host", "host:port" or "scheme://host:port"
	Port      string // port number, a range such as "8000:8200", or empty
	Interface string // network interface whose IPv4 address is used; conflicts with Host
	Protocol  string // "tcp" or "tcp://"

	// DefaultPort is used if neither Host nor Port specifies a port. 0 means any free port.
	DefaultPort int

	// Encryption indicates that encryption is required, which makes Protocol default to "tls".
	Encryption bool
}

// Address returns the address to listen on. If no host, port or interface is set, it
// returns just a scheme, meaning any port on all interfaces.
func (a ListenArgs) Address() (string, error) {
	protocol := SchemeName(a.Protocol)
	if protocol == "" && a.Encryption {
		protocol = "tls"
	}

	if protocol == "inproc" && (a.Host != "" || a.Interface != "") {
		return "", &AddressError{
			Address: a.Host + a.Interface,
			Problem: "the inproc protocol does not take a host or interface",
			Fix:     "omit them or use a different protocol",
		}
	}

	host, err := a.host()
	if err != nil {
		return "", err
	}

	scheme, rest := Split(host, protocol)
	if a.Protocol != "" && scheme != protocol {
		return "", &AddressError{
			Address: host,
			Problem: fmt.Sprintf("scheme %q conflicts with protocol %q", scheme, protocol),
			Fix:     "specify only one",
		}
	}

	if isLocal(scheme) || (host == "" && a.Port == "") {
		return Join(scheme, rest), nil
	}

	hostPort, err := a.withPort(host, strings.TrimSuffix(rest, "/"))
	return Join(scheme, hostPort), err
}

func (a ListenArgs) host() (string, error) {
	if a.Interface == "" {
		host, err := ReadAddress(a.Host)
		if isNumber(host) && host != "0" { // "0" is shorthand for 0.0.0.0
			err = &AddressError{
				Address: a.Host,
				Problem: "missing host before port",
				Fix:     "use host:port, for example " + exampleFor(host),
			}
		}
		return host, err
	}

	if a.Host != "" {
		return "", &AddressError{
			Address: a.Host,
			Problem: fmt.Sprintf("host conflicts with interface %q", a.Interface),
			Fix:     "specify only one",
		}
	}
	return InterfaceIP(a.Interface)
}

// withPort appends Port or the default port to a host, unless it already includes one.
func (a ListenArgs) withPort(address, rest string) (string, error) {
	host, port, err := SplitHostPort(rest, NoPort)
	if err == nil {
		if a.Port != "" && port != 0 && a.Port != strconv.Itoa(port) {
			return "", &AddressError{
				Address: address,
				Problem: "port in address conflicts with port " + a.Port,
				Fix:     "specify only one",
			}
		}
		return JoinHostPort(host, port), nil
	}

	host, _, err = SplitHostPort(rest, 0)
	if err != nil {
		return "", err
	}

	portText := a.Port
	if portText == "" {
		portText = strconv.Itoa(a.DefaultPort)
	}

	if _, _, err := portRange(address, portText); err != nil {
		return "", err
	}

	return JoinHostPort(host, NoPort) + ":" + portText, nil
}

// ListenAddresses is like [ListenArgs.Address] for multiple listeners. Host, Port,
// Interface and Protocol are comma-separated lists of equal length, except that a single
// value applies to every listener.
func ListenAddresses(a ListenArgs) ([]string, error) {
	fields := []*string{&a.Host, &a.Port, &a.Interface, &a.Protocol}
	lists := make([][]string, len(fields))
	n := 1
	for i, f := range fields {
		lists[i] = strings.Split(*f, ",")
		n = max(n, len(lists[i]))
	}

	out := make([]string, 0, n)
	for k := range n {
		for i, f := range fields {
			switch len(lists[i]) {
			case 1:
				*f = strings.TrimSpace(lists[i][0])
			case n:
				*f = strings.TrimSpace(lists[i][k])
			default:
				return nil, &AddressError{
					Address: strings.Join(lists[i], ","),
					Problem: fmt.Sprintf("got %d values, expected %d", len(lists[i]), n),
					Fix:     "host, port, interface and protocol must each have one value or the same number of values",
				}
			}
		}

		address, err := a.Address()
		if err != nil {
			return nil, err
		}
		out = append(out, address)
	}

	return out, nil
}

// InterfaceIP returns the first IPv4 address of a network interface, or its first IPv6
// address if it has none.
func InterfaceIP(name string) (string, error) {
	ifi, err := net.InterfaceByName(name)
	if err != nil {
		all, _ := net.Interfaces()
		names := make([]string, len(all))
		for i := range all {
			names[i] = all[i].Name
		}

		return "", &AddressError{
			Address: name,
			Problem: "no such network interface",
			Fix:     "available interfaces: " + strings.Join(names, ", "),
		}
	}

	addrs, err := ifi.Addrs()
	if err != nil {
		return "", &AddressError{Address: name, Problem: "failed to list interface addresses", Err: err}
	}
	if ip := preferIPv4(addrs, func(net.IP) bool { return true }); ip != nil {
		return ip.String(), nil
	}
	return "", &AddressError{Address: name, Problem: "interface has no IP address", Fix: "specify a host instead"}
}

// preferIPv4 returns the first IPv4 address accepted by ok, falling back to the first
// IPv6 address.
func preferIPv4(addrs []net.Addr, ok func(net.IP) bool) net.IP {
	var ipv6 net.IP
	for _, a := range addrs {
		ipNet, isIPNet := a.(*net.IPNet)
		if !isIPNet || !ok(ipNet.IP) {
			continue
		}
		if ipNet.IP.To4() != nil {
			return ipNet.IP
		}

		if ipv6 == nil {
			ipv6 = ipNet.IP
		}
	}

	return ipv6
}

// portRange parses a port such as "8000" or an inclusive range such as "8000:8200".
func portRange(address, text string) (first, last int, err error) {
	from, to, isRange := strings.Cut(text, ":")
	if first, err = parsePort(address, from); err != nil {
		return 0, 0, err
	}
	if !isRange {
		return first, first, nil
	}

	if last, err = parsePort(address, to); err != nil {
		return 0, 0, err
	}

	if last < first || first == 0 {
		return 0, 0, &AddressError{
			Address: address,
			Problem: fmt.Sprintf("port range %s is empty", text),
			Fix:     "put the lower port first, and make it at least 1",
		}
	}
	return first, last, nil
}

// ListenAddressFor returns a listen address for a server with the same peers as address.
// It has the same scheme and any port, and is on loopback if address is.
func (s *Set) ListenAddressFor(address string) (string, error) {
	t, _, err := s.Lookup(address)
	if err != nil {
		return "", fmt.Errorf("derive listen address from %q: %w", address, err)
	}

	switch {
	case hasOwnAddresses(t):
		return Join(t.Scheme(), ""), nil
	case IsLoopback(address):
		return Join(t.Scheme(), "127.0.0.1:0"), nil
	}
	return Join(t.Scheme(), ":0"), nil
}

// OwnAddresses is implemented by transports whose addresses may not have the form "host:port".
type OwnAddresses interface {
	// OwnAddresses reports whether the transport uses a custom address format.
	OwnAddresses() bool
}

func hasOwnAddresses(t Transport) bool {
	custom, ok := t.(OwnAddresses)
	return ok && custom.OwnAddresses()
}

package comm

import (
	"errors"
	"net"
	"strings"
	"testing"
)

func TestSplit(t *testing.T) {
	for _, c := range []struct{ reason, in, scheme, rest string }{
		{"plain", "tcp://127.0.0.1:1", "tcp", "127.0.0.1:1"},
		{"no scheme is the default one", "127.0.0.1:1", "tcp", "127.0.0.1:1"},
		{"empty address", "", "tcp", ""},
		{"scheme only", "inproc://", "inproc", ""},
		{"the last separator counts, as in Dask", "a://b://c", "a://b", "c"},
		{"a path stays a path", "unix:///run/x.sock", "unix", "/run/x.sock"},
	} {
		if scheme, rest := Split(c.in, ""); scheme != c.scheme || rest != c.rest {
			t.Errorf("%s: Split(%q) = %q, %q; want %q, %q", c.reason, c.in, scheme, rest, c.scheme, c.rest)
		}
	}
}

func TestSplitHostPort(t *testing.T) {
	for _, c := range []struct {
		reason, in string
		preset     int
		host       string
		port       int
		complaint  string
	}{
		{reason: "host and port", in: "h:80", preset: NoPort, host: "h", port: 80},
		{reason: "scheme is ignored", in: "tls://h:80", preset: NoPort, host: "h", port: 80},
		{reason: "default port", in: "h", preset: 8786, host: "h", port: 8786},
		{reason: "no default", in: "h", preset: NoPort, complaint: "missing port"},
		{reason: "no host", in: ":80", preset: NoPort, host: "", port: 80},
		{reason: "IPv6", in: "[::1]:80", preset: NoPort, host: "::1", port: 80},
		{reason: "IPv6, default port", in: "[::1]", preset: 1, host: "::1", port: 1},
		{reason: "IPv6, no port", in: "[::1]", preset: NoPort, complaint: "missing port"},
		{reason: "IPv6 without brackets", in: "::1", preset: 1, complaint: "[::1]:8786"},
		{reason: "bracket not closed", in: "[::1", preset: 1, complaint: "closing bracket"},
		{reason: "text behind bracket", in: "[::1]80", preset: 1, complaint: "after closing"},
		{reason: "port out of range", in: "h:65536", preset: 1, complaint: "65535"},
		{reason: "port no number", in: "h:http", preset: 1, complaint: `"http"`},
		{reason: "negative port", in: "h:-1", preset: 1, complaint: `"-1"`},
		{reason: "an empty port is a missing one", in: "h:", preset: NoPort, complaint: "missing port"},
	} {
		host, port, err := SplitHostPort(c.in, c.preset)
		if c.complaint != "" {
			if !isAddressError(err) || !strings.Contains(err.Error(), c.complaint) {
				t.Errorf("%s: SplitHostPort(%q): error %v, want an *AddressError with %q", c.reason, c.in, err, c.complaint)
			}
			continue
		}

		if host != c.host || port != c.port || err != nil {
			t.Errorf("%s: SplitHostPort(%q) = %q, %d, %v; want %q, %d", c.reason, c.in, host, port, err, c.host, c.port)
		}
	}
}

func TestListenArgs(t *testing.T) {
	for _, c := range []struct {
		reason    string
		args      ListenArgs
		want      string
		complaint string
	}{
		{reason: "nothing is all interfaces", args: ListenArgs{}, want: "tcp://"},
		{reason: "protocol with separator", args: ListenArgs{Protocol: "ws://"}, want: "ws://"},
		{reason: "port alone", args: ListenArgs{Port: "8786"}, want: "tcp://:8786"},
		{reason: "host alone, default port", args: ListenArgs{Host: "h", DefaultPort: 8786}, want: "tcp://h:8786"},
		{reason: "IPv6 host", args: ListenArgs{Host: "[::1]", Port: "1"}, want: "tcp://[::1]:1"},
		{reason: "port twice, same", args: ListenArgs{Host: "h:1", Port: "1"}, want: "tcp://h:1"},
		{reason: "port 0 in the host keeps it", args: ListenArgs{Host: "h:0", Port: "1"}, want: "tcp://h:0"},
		{reason: "port twice", args: ListenArgs{Host: "h:1", Port: "2"}, complaint: "conflicts with port 2"},
		{reason: "range", args: ListenArgs{Host: "h", Port: "8000:8200"}, want: "tcp://h:8000:8200"},
		{reason: "backward range", args: ListenArgs{Host: "h", Port: "9:8"}, complaint: "range"},
		{reason: "encryption without protocol", args: ListenArgs{Host: "h", Port: "1", Encryption: true}, want: "tls://h:1"},
		{reason: "scheme in host wins over none", args: ListenArgs{Host: "tls://h:1"}, want: "tls://h:1"},
		{reason: "scheme against protocol", args: ListenArgs{Host: "tls://h:1", Protocol: "tcp"}, complaint: "protocol"},
		{reason: "as somebody has typed it", args: ListenArgs{Host: " TCP://*:8786/ ", Protocol: "TCP"}, want: "tcp://0.0.0.0:8786"},
		{reason: "IPv6 without brackets", args: ListenArgs{Host: "::1", Port: "1"}, want: "tcp://[::1]:1"},
		{reason: "blanks are not all interfaces", args: ListenArgs{Host: " "}, complaint: "address is empty"},
		{reason: "a port alone", args: ListenArgs{Host: "8786"}, complaint: "127.0.0.1:8786"},
		{reason: "host and interface", args: ListenArgs{Host: "h", Interface: "lo"}, complaint: "specify only one"},
		{reason: "unknown interface", args: ListenArgs{Interface: "nosuchif"}, complaint: "available interfaces:"},
		{reason: "inproc has no host", args: ListenArgs{Protocol: "inproc", Host: "h"}, complaint: "inproc"},
		{reason: "inproc ignores the default port", args: ListenArgs{Protocol: "inproc", DefaultPort: 8786}, want: "inproc://"},
	} {
		got, err := c.args.Address()
		if c.complaint != "" {
			if !isAddressError(err) || !strings.Contains(err.Error(), c.complaint) {
				t.Errorf("%s: %+v: error %v, want an *AddressError with %q", c.reason, c.args, err, c.complaint)
			}
		} else if got != c.want || err != nil {
			t.Errorf("%s: %+v = %q, %v; want %q", c.reason, c.args, got, err, c.want)
		}
	}
}

func TestListenAddresses(t *testing.T) {
	got, err := ListenAddresses(ListenArgs{Protocol: "tcp,inproc", Port: "8786,0"})
	if err != nil || strings.Join(got, " ") != "tcp://:8786 inproc://" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := ListenAddresses(ListenArgs{Protocol: "tcp,ws", Port: "1,2,3"}); !isAddressError(err) {
		t.Errorf("lists of different length: %v, want an *AddressError", err)
	}
}

func TestInterfaceIP_Loopback(t *testing.T) {
	all, err := net.Interfaces()
	if err != nil {
		t.Fatal(err)
	}

	for _, ifi := range all {
		if ifi.Flags&net.FlagLoopback == 0 {
			continue
		}
		if ip, err := InterfaceIP(ifi.Name); err != nil || (ip != "127.0.0.1" && ip != "::1") {
			t.Errorf("InterfaceIP(%q) = %q, %v", ifi.Name, ip, err)
		}
	}
}

func TestLoopback(t *testing.T) {
	for address, want := range map[string]bool{
		"tcp://127.0.0.1:1":     true,
		"tcp://[::1]:1":         true,
		"localhost:1":           true,
		"inproc://x":            true,
		"unix:///s":             true,
		"ws://127.0.0.1:1/path": true,
		"tcp://:1":              false,
		"tcp://10.0.0.1:1":      false,
		"tcp://h:x":             false,
	} {
		if IsLoopback(address) != want {
			t.Errorf("Loopback(%q) = %v", address, !want)
		}
	}
}

func isAddressError(err error) bool {
	var a *AddressError
	return errors.As(err, &a)
}

// FuzzSplitHostPort checks that every valid address round-trips through JoinHostPort.
func FuzzSplitHostPort(f *testing.F) {
	for _, s := range []string{"h:1", "[::1]:80", "[::1]", ":0", "tcp://h:1", "[", "]:1", "a:b:c", "h:00", "[[]:1"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		host, port, err := SplitHostPort(s, 8786)
		if err != nil {
			if !isAddressError(err) {
				t.Fatalf("SplitHostPort(%q): %v is no *AddressError", s, err)
			}
			return
		}

		joined := JoinHostPort(host, port)
		if h, p, err := SplitHostPort(joined, NoPort); h != host || p != port || err != nil {
			t.Fatalf("%q -> (%q, %d) -> %q -> (%q, %d, %v)", s, host, port, joined, h, p, err)
		}
	})
}

// FuzzSplitListen checks that splitListen never panics or returns an empty range.
func FuzzSplitListen(f *testing.F) {
	for _, s := range []string{"", "h", "h:8000:8200", "[::1]:1:2", ":1:2", "::", "1:2:3", "[::1:2:3"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		_, first, last, err := splitListen(s)
		if err == nil && (first < 0 || last < first || last > 65535) {
			t.Fatalf("splitListen(%q) = %d..%d", s, first, last)
		}
	})
}

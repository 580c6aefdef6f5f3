package comm

import (
	"errors"
	"strings"
	"testing"
	"unicode"
)

func TestReadAddress_Forms(t *testing.T) {
	for in, want := range map[string]string{
		"": "", "host": "host", "host:8786": "host:8786", " host:8786\n": "host:8786", "tcp://host:8786": "tcp://host:8786", "TCP://Host:8786/": "tcp://host:8786",
		`"tcp://host:1"`: "tcp://host:1", "'host:1'": "host:1", "<tcp://host:1>": "tcp://host:1", "`host:1`,": "host:1", "(host:1).": "host:1", "“host:1”": "host:1",
		"host: 1": "host:1", "host :1": "host:1", "host 8786": "host:8786", "host:": "host:",
		":8786": ":8786", "8786": "8786", "tcp://": "tcp://", "host:8000:8200": "host:8000:8200",
		"*:8787": "0.0.0.0:8787", "*": "0.0.0.0", "0.0.0.0:1": "0.0.0.0:1",
		"10.0.0.1:8786.": "10.0.0.1:8786", "a.example.com.:1": "a.example.com:1", "localhost.": "localhost",
		"::1": "[::1]", "[::1]": "[::1]", "[::1]:8786": "[::1]:8786",
		"tcp://[::1]:8786": "tcp://[::1]:8786", "tcp://::1": "tcp://[::1]", "fe80::1%eth0": "[fe80::1%eth0]",
		"[fe80::1%25eth0]:1": "[fe80::1%eth0]:1", "2001:db8::a:b": "[2001:db8::a:b]",
		"1:2:3:4:5:6:7:8:8786": "[1:2:3:4:5:6:7:8]:8786", "::ffff:10.0.0.1:8786": "[::ffff:10.0.0.1]:8786",
		"１２７.０.０.１：８７８６": "127.0.0.1:8786", "bücher.example:1": "xn--bcher-kva.example:1", "\ufefftcp://host:1\u200b": "tcp://host:1",
		"ws://host:80/": "ws://host:80/", "WSS://Host/Cluster/A": "wss://host/Cluster/A",
		"http://Host:8787/status": "http://host:8787/status", "tls://host:1/": "tls://host:1",
		"unix:///run/My Socket": "unix:///run/My Socket", "UNIX:///run/s/": "unix:///run/s/", `"unix:///run/s"`: "unix:///run/s",
		"inproc://10.0.0.1/1/2": "inproc://10.0.0.1/1/2", "Own://A B,": "Own://A B,",
	} {
		got, err := ReadAddress(in)
		if err != nil || got != want {
			t.Errorf("%q is read as %q, %v; want %q", in, got, err, want)
		}
		if again, err := ReadAddress(got); err != nil || again != got {
			t.Errorf("%q, which is an address already, is read as %q, %v", got, again, err)
		}
	}

	for in, want := range map[string]string{
		"::1:8786":                     "[::1:8786] or [::1]:8786",
		"tcp://2001:db8::ff00:42:8329": "[2001:db8::ff00:42]:8329",
		"my host:1":                    "whitespace",
		"host 1 2":                     "whitespace",
		"  ":                           "address is empty",
		`""`:                           "address is empty",
		"bü cher:1":                    "whitespace",
		"'':1":                         "missing host",
		"ü_.example:1":                 "invalid host name",
	} {
		if got, err := ReadAddress(in); !isAddressError(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is read as %q, %v; want an *AddressError with %q", in, got, err, want)
		}
	}
}

func TestReadAddress_HTTPURLs(t *testing.T) {
	for in, want := range map[string]string{
		"http://127.0.0.1:8787/status": "127.0.0.1:8787",
		"HTTP://[::1]:8787":            "[::1]:8787",
		"*:8787":                       "0.0.0.0:8787",
		":8787":                        ":8787",
		"host:1":                       "host:1",
		"http://host":                  "host",
	} {
		if got, err := ReadWebAddress(in); err != nil || got != want {
			t.Errorf("%q is read as %q, %v; want %q", in, got, err, want)
		}
	}

	for in, want := range map[string]string{
		"https://host:8787/status":                    "HTTPS cannot be enabled",
		"tcp://host:8786":                             "browsers",
		"http://hub:8000/user/jane/proxy/8787/status": "proxy",
		"::1:8787": "[::1]:8787",
	} {
		_, err := ReadWebAddress(in)
		if invalid := (*AddressError)(nil); !errors.As(err, &invalid) || !strings.Contains(invalid.Reason(), want) ||
			strings.Contains(invalid.Reason(), "comm:") {
			t.Errorf("%q: %v, want an *AddressError with %q", in, err, want)
		}
	}
}

// An address must resolve to all interfaces only if its host is empty or *.
func FuzzReadAddress(f *testing.F) {
	for _, s := range []string{"host:1", "::1:1", "*:1", ".:1", "TCP://[::1]:1/", "'':1", "\u00ad:1", " :1", "a b:1"} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		got, err := ReadAddress(s)
		if err != nil {
			if !isAddressError(err) {
				t.Fatalf("%q: %v is not an *AddressError", s, err)
			}
			return
		}

		host, _, err := SplitHostPort(got, 0)
		if before, _, beforeErr := SplitHostPort(s, 0); err == nil && beforeErr == nil && host == "" &&
			strings.ContainsFunc(before, unicode.IsLetter) {
			t.Errorf("%q is read as %q, which has no host", s, got)
		}
	})
}

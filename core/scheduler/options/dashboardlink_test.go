package options

import (
	"strings"
	"testing"
)

func TestDashboardAddress_Defaults(t *testing.T) {
	for in, want := range map[string]string{
		"":                             "",
		"none":                         "",
		":8787":                        "127.0.0.1:8787",
		"8787":                         "127.0.0.1:8787",
		"0.0.0.0:1":                    "0.0.0.0:1",
		"[::1]:0":                      "[::1]:0",
		"http://127.0.0.1:8787/status": "127.0.0.1:8787",
		"*:8787":                       "0.0.0.0:8787",
		"'localhost: 8787'":            "localhost:8787",
	} {
		if got, err := CompleteDashboardAddress(in); err != nil || got != want {
			t.Errorf("%q: %q %v, want %q", in, got, err, want)
		}
	}

	for in, want := range map[string]string{
		"nonsense":              "expected host:port",
		":http":                 "1 and 65535",
		":99999":                "1 and 65535",
		"-1":                    "1 and 65535",
		"https://h:8787/status": "certificate",
		"::1:8787":              "[::1]:8787",
	} {
		if _, err := CompleteDashboardAddress(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want an error with %q", in, err, want)
		}
	}
}

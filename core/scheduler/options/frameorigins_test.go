package options

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFrameOrigins_OneHostEach(t *testing.T) {
	for in, want := range map[string]string{
		"http://localhost:8888":                             "http://localhost:8888",
		"HTTPS://Hub.example.org/user/ada/lab?token=secret": "https://hub.example.org",
	} {
		if got, err := CompleteOrigin(" " + in); err != nil || got != want {
			t.Errorf("%q: %q %v, want %q", in, got, err, want)
		}
	}

	for _, in := range []string{"", "*", "http:", "http://*", "https://*.example.org", "http://localhost:*", "localhost:8888/?token=secret", "'self'",
		"http://a;script-src", "http://a,b", "http://a http://b", "http://[::1]:8888", "file:///a"} {
		if got, err := completeFrameOrigins([]string{in}); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %q %v", in, got, err)
		}
	}
}

func TestFrameOrigins_DefaultToJupyterServer(t *testing.T) {
	home := t.TempDir()
	runtime := filepath.Join(home, "jupyter", "runtime")
	if err := os.MkdirAll(runtime, 0o700); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(filepath.Join(runtime, "jpserver-7.json"), []byte(`{"url": "http://localhost:8889/base/"}`), 0o600); err != nil {
		t.Fatal(err)
	}

	t.Setenv("XDG_DATA_HOME", home)

	for _, c := range []struct{ parent, terminal, given, want string }{
		{},
		{parent: "0"},
		{parent: "7", want: "http://localhost:8889 http://127.0.0.1:8889"},
		{parent: "7", given: "https://hub.example.org/", want: "https://hub.example.org"},
		{terminal: "https://10.1.2.3:8888/", want: "https://10.1.2.3:8888"},
		{terminal: "http+unix://%2Frun%2Fjupyter.sock/"},
	} {
		t.Setenv("JPY_PARENT_PID", c.parent)
		t.Setenv("JUPYTER_SERVER_URL", c.terminal)
		if got, err := completeFrameOrigins(strings.Fields(c.given)); err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %q %v", c, got, err)
		}
	}
}

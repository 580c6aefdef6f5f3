package install

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/lockfile"
)

const secret = "s3cr3t"

func TestCredentials_ServerEchoRedacted(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, "#!", r.Header)
	}))
	defer other.Close()

	responses := map[string]struct{ text, want string }{ // $ is the request's URL
		"/status":    {"HTTP/1.1 500 cannot serve $\r\n\r\n", "500 Internal Server Error"},
		"/garbage":   {"GET $ HTTP/1.1\r\n\r\n", "malformed HTTP"},
		"/header":    {"HTTP/1.1 200 OK\r\n$\r\n\r\n", "malformed MIME header"},
		"/trailer":   {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n$\r\n\r\n", "malformed MIME header"},
		"/location":  {"HTTP/1.1 302 Found\r\nLocation: http://a:b$\r\n\r\n", "Location header"},
		"/scheme":    {"HTTP/1.1 302 Found\r\nLocation: ftp://127.0.0.1$\r\n\r\n", "unsupported scheme ftp"},
		"/body":      {"HTTP/1.1 200 OK\r\n\r\n{\"error\": \"$\"}", "a JSON document"},
		"/elsewhere": {"HTTP/1.1 302 Found\r\nLocation: " + other.URL + "\r\n\r\n", "User-Agent"},
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, strings.ReplaceAll(responses[r.URL.Path].text, "$", r.URL.String()))
			_ = conn.Close()
		}
	}))
	defer server.Close()

	for path, response := range responses {
		var messages strings.Builder
		content, err := get(t, Getter{Messages: &messages},
			strings.Replace(server.URL, "//", "//me:"+secret+"@", 1)+path+"?t="+secret)
		all := fmt.Sprint(content, err, &messages)
		if strings.Contains(all, secret) || strings.Contains(all, "Authorization") || !strings.Contains(all, response.want) {
			t.Errorf("%s: %s; want %s", path, all, response.want)
		}
	}
}

func TestNetrc(t *testing.T) {
	got := parseNetrc(`# machine comment login a password b
machine A.org login me password "two \"words\"" # note
machine b.org
	password #machine
	login default
macdef init
machine macro login a password b

machine a.org login second password second
machine c.org:8443 login token
default login any password any`)

	if want := `map[a.org:me:two%20%22words%22 b.org:default:%23machine c.org:8443:token:]`; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func TestCredentials_BuildErrorsRedacted(t *testing.T) {
	const output = "go: reading https://s3cr3t@proxy.example/a.org/x/@v/list: 401\nfatal: unable to access 'https://me:s3cr3t@a.org/x/?t=s3cr3t': 403\n" +
		"see https://golang.org/doc/faq#git_https"
	for _, text := range []string{output, "e:s3cr3t@a.org/cut " + strings.Repeat("a", 2000) + "\n" + output} {
		got := buildError(Source{module, "a.org/x@v1"}, errors.New("exit status 1: "+text)).Error()
		if strings.Contains(got, secret) || !strings.Contains(got, "@proxy.example/a.org/x/@v/list: 401") ||
			!strings.Contains(got, "faq#git_https") {
			t.Error(got)
		}
	}
}

// FuzzParseSource puts a secret and arbitrary text in each part of a URL that can hold credentials.
func FuzzParseSource(f *testing.F) {
	for _, text := range []string{"", "/", "12/", "?", "#", "@", "%", " ", "\n", "@a.b/", "://"} {
		f.Add(text, "")
		f.Add("", text)
	}

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, before, after string) {
		if strings.Contains(before+after, secret) {
			return
		}

		sources := []string{"https://a.org/x#" + before + secret + after, "a.org/x?t=" + before + secret + after}
		if !strings.Contains(before, "&") { // which could start a public parameter
			sources = append(sources, "https://a.org/x?t="+before+secret+after)
		}
		if !strings.Contains(before, "@") { // which could start a host
			sources = append(sources, "https://me:"+before+secret+after+"@a.org/x", "me:"+before+secret+after+"@a.org/x")
		}

		for _, text := range sources {
			if strings.Contains(after, "@") && strings.HasPrefix(text, "https://me:") && strings.ContainsAny(after, "/?#") {
				continue // indistinguishable from another URL
			}

			source, err := ParseSource(lockfile.Source(text), dir)
			locked, _ := source.locked(dir)
			if all := fmt.Sprint(lockfile.Source(text), source, err, string(locked)); strings.Contains(all, secret) {
				t.Errorf("%q: %s", text, all)
			}
		}
	})
}

func TestBuild_LockedGoToolchain(t *testing.T) {
	program := filepath.Join(t.TempDir(), "go")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho go1.26.1-X:nodwarf5\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	for built, want := range map[string]string{
		"go1.26.1":                 "map[GOTOOLCHAIN:go1.26.1]",
		"go1.26.1-X:nodwarf5":      "map[GOEXPERIMENT:nodwarf5 GOTOOLCHAIN:local]",
		"go1.26.2-X:nodwarf5":      "map[GOEXPERIMENT:nodwarf5 GOTOOLCHAIN:go1.26.2]",
		"go1.26.1-acme X:a,jsonv2": "map[GOEXPERIMENT:a,jsonv2 GOTOOLCHAIN:go1.26.1-acme]",
		"devel go1.27-0123456":     "map[]",
	} {
		release, experiment := splitGoVersion(built)
		for _, locked := range []lockfile.Binary{{Go: release, GoExperiment: experiment}, {Go: built}} {
			if got := fmt.Sprint((&Getter{}).toolchain(t.Context(), program, locked)); got != want {
				t.Errorf("%+v: got %s, want %s", locked, got, want)
			}
		}
	}
}

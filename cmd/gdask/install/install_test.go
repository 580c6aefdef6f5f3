package install

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/plugins/lockfile"
)

// entry is a file in an archive.
type entry struct {
	name, text string
	mode       fs.FileMode
}

func tarOf(t testing.TB, entries ...entry) string {
	t.Helper()

	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		if err := w.WriteHeader(&tar.Header{Name: e.name, Mode: int64(e.mode), Size: int64(len(e.text)), Typeflag: tar.TypeReg}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, e.text); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func gzipOf(t testing.TB, text string) string {
	t.Helper()

	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func zipOf(t testing.TB, entries ...entry) string {
	t.Helper()

	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, e := range entries {
		h := &zip.FileHeader{Name: e.name, Method: zip.Deflate}
		h.SetMode(e.mode)

		f, err := w.CreateHeader(h)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(f, e.text); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// get fetches a source and returns its contents.
func get(t *testing.T, g Getter, text string) (string, error) {
	t.Helper()

	from, err := ParseSource(lockfile.Source(text), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}

	if g.Messages == nil {
		g.Messages = t.Output()
	}

	e, err := g.Get(t.Context(), from, t.TempDir(), lockfile.Binary{})
	if err != nil {
		return "", err
	}

	content, err := os.ReadFile(e.Path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content), nil
}

// sample is a file with the plugin that it yields or the error that it causes.
type sample struct{ content, want, problem string }

func samples(t testing.TB) map[string]sample {
	t.Helper()

	tarBzip2, err := base64.StdEncoding.DecodeString(
		"QlpoOTFBWSZTWbGRLZAAAG77gMmAAAFoAHeAAADgIF4ACAggAFRGoBMAjaE9BJJPUNND1A0Glq0JIQeuhCI83mXUnggQwMRaHE7CKyBLz9n2pvgMGe0/RPAARdF3JFOFCQsZEtkA")
	if err != nil {
		t.Fatal(err)
	}

	const pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:1\n"
	plugin := entry{"mine-1.0/gdask-plugin-worker-mine", "#!it", 0o755}

	readme := entry{"mine-1.0/README.md", "read", 0o644}
	sums := entry{"gdask-plugin-worker-mine.sha256", "0", 0o644}
	other := entry{"helper", "#!it", 0o755}
	withoutMode := entry{"gdask-plugin-worker-mine", "#!it", 0o644} // as in archives created on Windows
	return map[string]sample{
		"tar":           {tarOf(t, readme, plugin, sums, other), "#!it", ""},
		"zip":           {zipOf(t, readme, plugin, sums, other), "#!it", ""},
		"without modes": {zipOf(t, readme, withoutMode), "#!it", ""},
		"another name":  {tarOf(t, readme, other), "#!it", ""},
		"no executable": {zipOf(t, readme), "", "archive contains no executable"},
		"two": {tarOf(t, plugin, entry{"gdask-plugin-comm-x", "#!x", 0o755}), "",
			"multiple executables: gdask-plugin-comm-x, mine-1.0/gdask-plugin-worker-mine"},
		"a broken tar":               {gzipOf(t, tarOf(t, plugin))[:60], "", "reading archive: "},
		"a broken zip":               {zipOf(t, plugin)[:60], "", "reading archive: "},
		"no archive":                 {"#!/bin/sh\n", "#!/bin/sh\n", ""},
		"tar.gz":                     {gzipOf(t, tarOf(t, readme, plugin)), "#!it", ""},
		"tar.bz2":                    {string(tarBzip2), "#!it", ""},
		"gz":                         {gzipOf(t, "#!it"), "#!it", ""},
		"version in the name":        {zipOf(t, readme, sums, entry{"gdask-plugin-worker-x_v1.2.0", "#!it", 0o644}), "#!it", ""},
		"all executable":             {zipOf(t, entry{sums.name, "0", 0o777}, entry{"gdask-plugin-worker-x_v1.2.0", "#!it", 0o777}), "#!it", ""},
		"an empty file":              {"", "", "is empty"},
		"xz":                         {"\xfd7zXZ\x00\x00", "", "(.xz, .tar.xz), not a plugin; unpack it and install the executable\nsupported formats are"},
		"zstd":                       {"\x28\xb5\x2f\xfd", "", "Zstandard"},
		"7z":                         {"7z\xbc\xaf\x27\x1c", "", "7-Zip"},
		"HTML":                       {"\ufeff\n<!-- -->\n<title>Sign in", "", "an HTML page"},
		"XHTML":                      {"<?xml version='1.0'?><html>", "", "an HTML page"},
		"XML":                        {"<?xml version='1.0'?><Error>", "", "an XML document"},
		"JSON":                       {`{ "message": "401"}`, "", "a JSON document"},
		"LFS":                        {pointer, "", "a Git LFS pointer"},
		"LFS in an archive":          {zipOf(t, entry{plugin.name, pointer, 0o755}, other), "", "in the archive is a Git LFS pointer"},
		"compressed HTML":            {gzipOf(t, "<html>"), "", "a gzip file whose content is an HTML page"},
		"nested":                     {zipOf(t, entry{"gdask-plugin-worker-x.tar.gz", gzipOf(t, ""), 0o644}), "", "only gdask-plugin-worker-x.tar.gz"},
		"unknown":                    {"\x00\x01", "", "unknown format"},
		"large gz":                   {gzipOf(t, "#!"+strings.Repeat("a", 2000)), "", "exceeds the size limit"},
		"larger when it is unpacked": {tarOf(t, entry{"big", strings.Repeat("a", 2000), 0o644}, plugin), "", "exceeds the size limit"},
	}
}

func TestUnpack_Formats(t *testing.T) {
	all := samples(t)
	all["endless headers"] = sample{gzipOf(t, strings.Repeat(tarOf(t, entry{"a", "", 0})[:512], maxIndex/512+10)), "", "exceeds the size limit"}

	var many []entry
	for range maxIndex/60000 + 1 {
		many = append(many, entry{name: strings.Repeat("a", 60000)})
	}
	all["large index"] = sample{zipOf(t, many...), "", "list of files exceeds the size limit"}

	for name, c := range all {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}

		got, err := get(t, Getter{maxSize: 1000}, path)
		if got != c.want || (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
			t.Errorf("%s: %q, %v; want %q, %s", name, got, err, c.want, c.problem)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	for _, s := range samples(f) {
		f.Add([]byte(s.content))
	}

	f.Fuzz(func(t *testing.T, content []byte) {
		dir := t.TempDir()
		from := filepath.Join(dir, "download")
		to := filepath.Join(dir, "plugin")

		if err := os.WriteFile(from, content, 0o600); err != nil {
			t.Fatal(err)
		}

		err := (&Getter{maxSize: 1000}).unpack(t.Context(), Source{address, "https://a.org/x?t=" + secret}, from, to)
		if text := fmt.Sprint(err); strings.Contains(text, secret) || len(text) > 10000 {
			t.Error(err)
		}

		files, _ := os.ReadDir(dir)
		if info, statErr := os.Stat(to); len(files) > 2 || (err == nil && (statErr != nil || info.Size() > 1000)) {
			t.Errorf("wrote %v: %v, %v", files, info, statErr)
		}
	})
}

func TestDownload_Errors(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/octet-stream")

		switch r.URL.Path {
		case "/plugin":
			_, _ = io.WriteString(w, "#!it")
		case "/moved":
			http.Redirect(w, r, "/plugin", http.StatusFound)
		case "/away":
			http.Redirect(w, r, "http://plugins.example/plugin", http.StatusFound)
		case "/round":
			http.Redirect(w, r, "/round", http.StatusFound)
		case "/page":
			_, _ = io.WriteString(w, "<html>")
		case "/text":
			_, _ = io.WriteString(w, "Unauthorized")
		case "/large":
			_, _ = io.WriteString(w, strings.Repeat("a", 2000))
		case "/endless":
			w.(http.Flusher).Flush()
			for r.Context().Err() == nil {
				_, _ = io.WriteString(w, strings.Repeat("a", 2000))
			}
		case "/stalled":
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()

	for path, want := range map[string]string{
		"/away":    "redirected to http://plugins.example, which is not encrypted",
		"/round":   "stopped after 10 redirects",
		"/page":    "an HTML page",
		"/large":   "exceeds the size limit",
		"/endless": "exceeds the size limit",
		"/missing": "404 Not Found",
		"/text":    "plain text",
	} {
		if got, err := get(t, Getter{maxSize: 1000}, server.URL+path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %q, %v; want %s", path, got, err, want)
		}
	}

	if _, err := get(t, Getter{stallTimeout: 10 * time.Millisecond}, server.URL+"/stalled"); err == nil ||
		!strings.Contains(err.Error(), "no data received for") {
		t.Errorf("a server that sends nothing: %v", err)
	}

	for _, path := range []string{"/plugin", "/moved"} {
		if got, err := get(t, Getter{}, server.URL+path); got != "#!it" || err != nil {
			t.Errorf("%s: %q, %v", path, got, err)
		}
	}
}

func TestDownload_ProxyFromEnvironment(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "#!by proxy: "+r.URL.String())
	}))
	defer proxy.Close()

	g := Getter{Environ: []string{"http_proxy=" + proxy.URL}, AllowHTTP: true}
	if got, err := get(t, g, "http://plugins.example/mine"); got != "#!by proxy: http://plugins.example/mine" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}

func TestDownload_RequiresTLSOrLoopback(t *testing.T) {
	for _, c := range []struct {
		start, next string
		allowed     bool
	}{
		{"https://a.example/", "https://b.example/", true},
		{"https://a.example/", "http://b.example/", false},
		{"https://a.example/", "http://127.0.0.1/", false},
		{"http://127.0.0.1:80/", "http://[::1]:80/", true},
		{"http://localhost/", "https://a.example/", true},
		{"http://localhost/", "http://localhost.example/", false},
		{"https://a.example/", "file:///etc/passwd", false},
	} {
		start, err := url.Parse(c.start)
		if err != nil {
			t.Fatal(err)
		}

		next, err := url.Parse(c.next)
		if err != nil {
			t.Fatal(err)
		}
		if err := (&Getter{}).checkScheme(next, start); (err == nil) != c.allowed {
			t.Errorf("from %s to %s: %v", c.start, c.next, err)
		}
		if err := (&Getter{AllowHTTP: true}).checkScheme(next, start); (err == nil) != (next.Scheme != "file") {
			t.Errorf("from %s to %s with --allow-http: %v", c.start, c.next, err)
		}
	}

	if _, err := get(t, Getter{}, "http://plugins.example/mine"); err == nil || !strings.Contains(err.Error(), "--allow-http") {
		t.Errorf("got %v", err)
	}
}

func TestSource_Classification(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"gdask-plugin-worker-mine", "module/go.mod", "module/cmd/mine/main.go", "empty/x", "example.com/file"} {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for text, want := range map[string]Source{
		"gdask-plugin-worker-mine":     {file, lockfile.Source(dir + "/gdask-plugin-worker-mine")},
		"./module":                     {folder, lockfile.Source(dir + "/module")},
		"./module/cmd/mine":            {folder, lockfile.Source(dir + "/module/cmd/mine")},
		"example.com/file":             {file, lockfile.Source(dir + "/example.com/file")},
		"example.com/other":            {module, "example.com/other@latest"},
		"example.com/a/b@v1.2.0":       {module, "example.com/a/b@v1.2.0"},
		"https://example.org/mine.zip": {address, "https://example.org/mine.zip"},
	} {
		if got, err := ParseSource(lockfile.Source(text), dir); got != want || err != nil {
			t.Errorf("%s: %v, %v; want %v", text, got, err, want)
		}
	}

	for text, want := range map[string]string{
		"":                    "is empty",
		"./example.com/other": "file ./example.com/other does not exist",
		"mine":                "file mine does not exist",
		"./empty":             "a directory without a Go module",
		"ftp://example.org/x": `unsupported URL scheme "ftp"`,
		"https:///x":          "invalid URL",
	} {
		if got, err := ParseSource(lockfile.Source(text), dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestLockFile_RedactsAndShortensSources(t *testing.T) {
	for from, want := range map[Source]string{
		{address, "https://me:secret@example.org/x"}: "https://example.org/x",
		{file, "/project/bin/x"}:                     "./bin/x",
		{folder, "/other/x"}:                         "/other/x",
		{module, "example.com/x@v1"}:                 "example.com/x@v1",
	} {
		if got, _ := from.locked("/project"); string(got) != want {
			t.Errorf("%v: %s, want %s", from, got, want)
		}
		if strings.Contains(from.String(), "secret") {
			t.Errorf("a message has the password: %v", from)
		}
	}
}

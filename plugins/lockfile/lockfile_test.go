package lockfile

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

func read(t *testing.T, path string) *File {
	t.Helper()
	f, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), Name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func nothing() error { return nil }

// Later releases must read this file and write it back identically, so that version
// control shows only real changes.
func TestLockFile_Version1RoundTrip(t *testing.T) {
	const stored = "testdata/format-1.lock"
	f := read(t, stored)

	mine := Plugin{Version: "0.1.0", Files: map[string]Binary{"linux/amd64": {
		Checksum:       "sha256:" + strings.Repeat("3", 64),
		Source:         "example.com/gdask-plugin-worker-mine@v0.1.0",
		ModuleChecksum: "h1:YwvEF63i2PrUQ0kg9VvJJqEox+NbWce0clQZ2yx6b2w=",
		Go:             "go1.26.8",
	}}}
	if !reflect.DeepEqual(f.Plugins["worker/mine"], mine) || len(f.Plugins["comm/quic"].Files) != 2 {
		t.Errorf("%+v", f)
	}

	path := filepath.Join(t.TempDir(), "new", Name)
	if err := f.Write(path, nothing); err != nil {
		t.Fatal(err)
	}

	want, err := os.ReadFile(stored)
	got, writeErr := os.ReadFile(path)
	comments := regexp.MustCompile(`(?m)^#.*\n`) // the header is not part of the format
	if err != nil || writeErr != nil || !bytes.Equal(comments.ReplaceAll(got, nil), comments.ReplaceAll(want, nil)) {
		t.Errorf("%v, %v, written as\n%s", err, writeErr, got)
	}
}

func TestLockFile_AtSignInURLPath(t *testing.T) {
	f := read(t, write(t, "format: 1\nplugins:\n  worker/x:\n    files:\n      linux/amd64:\n"+
		"        source: https://files:8443/team@example.com/x\n        checksum: sha256:"+strings.Repeat("3", 64)))
	u, ok := f.Plugins["worker/x"].Files["linux/amd64"].Source.URL()
	if !ok || u.Host != "files:8443" || u.Path != "/team@example.com/x" {
		t.Errorf("URL() = %v, %t", u, ok)
	}
}

func TestLockFile_Invalid(t *testing.T) {
	for text, want := range map[string]string{
		"format: 2\nplugins: {}\n":                      "unsupported lock file format 2: this gdask supports up to format 1; update gdask",
		"plugins: {}\n":                                 "not a plugin lock file",
		"<<<<<<< mine\nformat: 1\n=======\nformat: 1\n": "invalid lock file",
		"format: 1\nplugins: {mine: {}}\n":              `invalid plugin key "mine"`,
		"format: 1\nplugins: {worker/a: {files: {linux/amd64: {checksum: sha256:1}}}}\n": `worker/a for linux/amd64 has invalid checksum "sha256:1"`,
		"#\nformat: \"1\"\n":                                          `line 2: format must be a positive integer without quotes, such as 1, got "1"`,
		"format: 2\nplugins: []\n":                                    "update gdask",
		"format: 1\nplugins: []\n":                                    "line 2: plugins must be a mapping, got a list",
		"format: 1\nformat: 1\n":                                      `line 2: duplicate key "format"`,
		"format: 1\nplugins:\n  worker/a: {version: [1]}\n":           "line 3: version must be a string, got a list",
		"format: 1\nplugins: {worker/a: {files: {linux/amd64: x}}}\n": `line 2: worker/a for linux/amd64 must be a mapping, got "x"`,
		"a: &a [*a]":                           "more than 32 levels deep",
		strings.Repeat("[", 45000):             "more than 32 levels deep",
		"{" + strings.Repeat("a,", 1001) + "}": "more than 1000 keys",
		"a: &a [" + strings.Repeat("a,", 400) + "]\nb: [" + strings.Repeat("*a,", 400) + "]": "more than 100000 values",
		strings.Repeat("#", maxSize+1): "exceeds the size limit of 1",
	} {
		path := write(t, text)
		if _, err := Read(path); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%.100q: %v, want %s", text, err, want)
		}
	}
}

func TestLockFile_KeepsOtherPlatforms(t *testing.T) {
	f := read(t, "")
	f.Plugins["worker/a"] = Plugin{Version: "1", Files: map[string]Binary{
		"plan9/386": {Source: "https://example.org/a"},
		"plan9/arm": {Source: "example.com/a@v1", ModuleChecksum: "h1:old"},
	}}

	f.Set("worker/a", "1", Binary{Checksum: "x", ModuleChecksum: "h1:new"})
	if files := f.Plugins["worker/a"].Files; len(files) != 2 || files["plan9/386"].Source == "" ||
		f.Checksum("worker", "a") != "x" {
		t.Errorf("the same version from another source: %v", files)
	}

	f.Set("worker/a", "2", Binary{Checksum: "y"})
	if files := f.Plugins["worker/a"].Files; len(files) != 1 || f.Checksum("worker", "a") != "y" {
		t.Errorf("another version: %v", files)
	}
}

func TestLockFile_UnchangedByFailedInstall(t *testing.T) {
	path := write(t, "format: 1\n")
	f := read(t, path)
	f.Set("worker/a", "1", Binary{})

	failed := errors.New("the disk is full")
	if err := f.Write(path, func() error { return failed }); !errors.Is(err, failed) {
		t.Errorf("got %v", err)
	}

	text, err := os.ReadFile(path)
	entries, dirErr := os.ReadDir(filepath.Dir(path))
	if err != nil || dirErr != nil || string(text) != "format: 1\n" || len(entries) != 1 {
		t.Errorf("%v, %v, %v: %s", err, dirErr, entries, text)
	}
}

func TestLockFile_SymlinkAndRemoval(t *testing.T) {
	path := write(t, "format: 1\n")
	link := filepath.Join(t.TempDir(), Name)
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}

	f := read(t, link)
	f.Set("worker/a", "1", Binary{Checksum: "sha256:" + strings.Repeat("0", 64)})
	if err := f.Write(link, nothing); err != nil {
		t.Fatal(err)
	}
	if st, err := os.Lstat(link); err != nil || st.Mode()&os.ModeSymlink == 0 || len(read(t, path).Plugins) != 1 {
		t.Errorf("%v, %v", st, err)
	}
	delete(f.Plugins, "worker/a")

	if err := f.Write(path, nothing); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the empty file is still there: %v", err)
	}
}

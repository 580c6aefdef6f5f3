package install

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// Source is the origin of a plugin's executable.
type Source struct {
	kind kind
	text string // absolute path, URL, or Go package@version
}

// kind is a kind of source.
type kind int

const (
	file    kind = iota // an executable or an archive
	folder              // a directory containing a Go module
	address             // the URL of an executable or an archive
	module              // a Go package at a version
)

// String returns the source for use in messages, with any password redacted.
func (s Source) String() string {
	if s.kind != address {
		return s.text
	}
	u, err := url.Parse(s.text)
	if err != nil {
		return s.text
	}
	return u.Redacted()
}

// IsCode reports whether the source is Go code, which can be built for any platform.
func (s Source) IsCode() bool { return s.kind == folder || s.kind == module }

// ParseSource parses a source from the command line or a lock file. Relative paths are
// resolved against dir.
func ParseSource(text, dir string) (Source, error) {
	path := text
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	scheme, _, hasScheme := strings.Cut(text, "://")
	info, err := os.Stat(path)
	switch {
	case text == "":
		return Source{}, fmt.Errorf("plugin source is empty; %s", sourceHint)
	case hasScheme && scheme != "http" && scheme != "https":
		return Source{}, fmt.Errorf("%s: unsupported URL scheme %q; use https", text, scheme)
	case hasScheme:
		if u, err := url.Parse(text); err != nil || u.Host == "" {
			return Source{}, fmt.Errorf("invalid URL %q", text)
		}
		return Source{address, text}, nil
	case err == nil && info.IsDir():
		if _, err := os.Stat(filepath.Join(path, "go.mod")); err != nil {
			return Source{}, fmt.Errorf("%s is a directory without a Go module; build the plugin and pass the path to its executable", text)
		}
		return Source{folder, path}, nil
	case err == nil:
		return Source{file, path}, nil
	case isPath(text) || !isPackage(text):
		return Source{}, fmt.Errorf("file %s does not exist; %s", text, sourceHint)
	case !strings.Contains(text, "@"):
		text += "@latest"
	}
	return Source{module, text}, nil
}

const sourceHint = "specify the path to an executable, a URL such as https://example.org/gdask-plugin-worker-mine, or a Go " +
	"module with a version, such as example.com/gdask-plugin-worker-mine@latest"

// isPath reports whether text is unambiguously a path.
func isPath(text string) bool {
	return filepath.IsAbs(text) || strings.HasPrefix(text, ".") || strings.HasPrefix(text, "~") || strings.Contains(text, `\`)
}

// isPackage reports whether text can be a downloadable Go package, meaning that its first
// element is a host name.
func isPackage(text string) bool {
	host, rest, _ := strings.Cut(text, "/")
	return strings.Contains(host, ".") && rest != "" && !strings.ContainsAny(text, " \t")
}

// locked returns the source as recorded in a lock file in dir: paths under dir are
// relative, and URLs have no credentials.
func (s Source) locked(dir string) string {
	switch s.kind {
	case address:
		u, err := url.Parse(s.text)
		if err != nil {
			return s.text
		}
		u.User = nil
		return u.String()
	case file, folder:
		if below, err := filepath.Rel(dir, s.text); err == nil && filepath.IsLocal(below) {
			return "./" + filepath.ToSlash(below)
		}
	}
	return s.text
}

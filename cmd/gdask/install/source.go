package install

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gdask/gdask/plugins/lockfile"
)

// Source is the origin of a plugin's executable.
type Source struct {
	kind kind
	text lockfile.Source // absolute path, URL, or Go package@version
}

// kind is a kind of source.
type kind int

const (
	file    kind = iota // an executable or an archive
	folder              // the directory of a Go main package
	address             // the URL of an executable or an archive
	module              // a Go package at a version
)

// String returns the source for use in messages, with any credentials redacted.
func (s Source) String() string { return s.text.String() }

// IsURL reports whether the source is downloaded.
func (s Source) IsURL() bool { return s.kind == address }

// NameContains reports whether the source's file name, or the query of its URL, contains text.
func (s Source) NameContains(text string) bool {
	if u, ok := s.text.URL(); ok {
		return strings.Contains(filepath.Base(u.Path)+"?"+u.RawQuery, text)
	}
	return strings.Contains(filepath.Base(string(s.text)), text)
}

// IsCode reports whether the source is Go code, which can be built for any platform.
func (s Source) IsCode() bool { return s.kind == folder || s.kind == module }

// ParseSource parses a source from the command line or a lock file. Relative paths are
// resolved against dir.
func ParseSource(source lockfile.Source, dir string) (Source, error) {
	text := string(source)
	path := text
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}

	u, isURL := source.URL()
	info, err := os.Stat(path)
	switch {
	case text == "":
		return Source{}, fmt.Errorf("plugin source is empty; %s", sourceHint)
	case isURL && u.Scheme != "http" && u.Scheme != "https":
		return Source{}, fmt.Errorf("unsupported URL scheme %q; use https", u.Scheme)
	case isURL:
		return Source{kind: address, text: source}, nil
	case strings.HasPrefix(text, "file://"):
		return Source{}, errors.New(`unsupported URL scheme "file"; pass the path itself`)
	case strings.Contains(text, "://"):
		return Source{}, errors.New(
			"invalid URL: expected https://[USER:PASSWORD@]HOST[:PORT]/PATH; percent-encode special characters " +
				"in the password and path, such as / (%2F), ? (%3F), # (%23), @ (%40), % (%25) and space (%20)")
	case err == nil && info.IsDir():
		if !isInModule(path) {
			return Source{}, fmt.Errorf(
				"%s is a directory without a Go module; build the plugin and pass the path to its executable", source)
		}
		return Source{kind: folder, text: lockfile.Source(path)}, nil
	case err == nil:
		return Source{kind: file, text: lockfile.Source(path)}, nil
	case isPath(text) || !isPackage(text) || source.HasSecret():
		// A URL that lacks its scheme must not reach the go command, which would print its secret.
		return Source{}, fmt.Errorf("file %s does not exist; %s", source, sourceHint)
	case !strings.Contains(text, "@"):
		source += "@latest"
	}

	return Source{kind: module, text: source}, nil
}

const sourceHint = "specify the path to an executable or its source directory, such as examples/worker-audit in gdask's checkout; " +
	"or a URL, such as https://example.org/gdask-plugin-worker-mine; " +
	"or a Go module with a version, such as example.com/gdask-plugin-worker-mine@latest"

// isInModule reports whether a directory or one of its parents has a go.mod file.
func isInModule(dir string) bool {
	if resolved, err := filepath.EvalSymlinks(dir); err == nil { // the go command sees the real parents
		dir = resolved
	}

	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return true
		}

		parent := filepath.Dir(dir)
		if parent == dir {
			return false
		}
		dir = parent
	}
}

// isPath reports whether text is unambiguously a path.
func isPath(text string) bool {
	return filepath.IsAbs(text) || strings.HasPrefix(text, ".") || strings.HasPrefix(text, "~") ||
		strings.Contains(text, `\`)
}

// isPackage reports whether text can be a downloadable Go package, meaning that its first
// element is a host name.
func isPackage(text string) bool {
	host, rest, _ := strings.Cut(text, "/")
	return strings.Contains(host, ".") && !strings.Contains(host, ":") && host[0] != '-' && rest != "" &&
		!strings.ContainsAny(text, " \t")
}

// locked returns the source as recorded in a lock file in dir: paths under dir are
// relative, and URLs have no credentials.
func (s Source) locked(dir string) (source lockfile.Source, omitted string) {
	switch s.kind {
	case address:
		return s.text.Public()
	case file, folder:
		if below, err := filepath.Rel(dir, string(s.text)); err == nil && filepath.IsLocal(below) {
			return lockfile.Source("./" + filepath.ToSlash(below)), ""
		}
	}
	return s.text, ""
}

package secrets

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// ReadOrCreateFile returns the contents of a file. If the file does not exist, it is
// created with a random string and made readable only by the current user. Processes that
// call it concurrently all get the same string.
func ReadOrCreateFile(path string) (string, error) {
	b, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return strings.TrimSpace(string(b)), err
	}

	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-") // 0600
	if err != nil {
		return "", err
	}
	defer func() { _ = os.Remove(f.Name()) }()

	_, err = f.WriteString(rand.Text() + "\n")
	if err = errors.Join(err, f.Close()); err != nil {
		return "", err
	}
	if err := os.Link(f.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) { // publish the file atomically
		return "", err
	}

	b, err = os.ReadFile(path)
	return strings.TrimSpace(string(b)), err
}

package secrets

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// ReadOrCreateFile returns the contents of a file. If the file does not exist, it is
// created with a random string and made readable only by the current user. Processes that
// call it concurrently all get the same string.
func ReadOrCreateFile(path string) (string, error) {
	b, err := os.ReadFile(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return strings.TrimSpace(string(b)), err
	}

	content := fsutil.Content(rand.Text() + "\n")
	if err := fsutil.WriteAtomic(path, fsutil.WriteOptions{KeepExisting: true}, content); err != nil {
		return "", err
	}

	b, err = os.ReadFile(path)
	return strings.TrimSpace(string(b)), err
}

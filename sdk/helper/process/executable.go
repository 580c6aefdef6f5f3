package process

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/gdask/gdask/sdk/helper/fsutil"
)

// ErrChecksum indicates that a file does not match its configured checksum.
var ErrChecksum = errors.New("checksum mismatch")

// executable identifies a program by path or by open file. An open file cannot be swapped
// after its checksum has been verified.
type executable struct {
	path  string   // passed to exec
	name  string   // argv[0]
	file  *os.File // passed to the process as descriptor 4; nil if executed by path
	close func()
}

// openExecutable opens the command's executable and verifies its checksum.
func openExecutable(c Command) (executable, error) {
	switch {
	case c.File != nil:
		return executableFromFile(c.File, cmp.Or(c.Path, c.File.Name()), func() {}), nil
	case c.Path == "":
		return ownExecutable()
	}

	open := os.Open
	if c.CheckAccess {
		open = func(path string) (*os.File, error) { return OpenExecutable(path, c.Checksum != "") }
	}

	f, err := open(c.Path)
	if err != nil {
		return executable{}, fmt.Errorf("open executable: %w", err)
	}

	if c.Checksum != "" {
		if err := verify(f, c.Path, c.Checksum); err != nil {
			return executable{}, errors.Join(err, f.Close())
		}
	}

	if c.Checksum == "" && isScript(f) {
		return executable{path: c.Path, name: c.Path, close: func() { _ = f.Close() }}, nil
	}

	return executableFromFile(f, c.Path, func() { _ = f.Close() }), nil
}

// isScript reports whether f starts with a shebang. Many scripts locate sibling files
// through $0, which holds their real path only if they are executed by path.
func isScript(f io.ReaderAt) bool {
	beginning := make([]byte, 2)
	_, err := f.ReadAt(beginning, 0)
	return err == nil && string(beginning) == "#!"
}

// verify returns an error if the checksum of f is not want.
func verify(f io.Reader, path, want string) error {
	got, err := digest(f)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if subtle.ConstantTimeCompare([]byte(got), []byte(strings.ToLower(want))) != 1 {
		return fmt.Errorf("%w for %s: got %s, expected %s; if the change is intended, pin the checksum printed by "+
			`"gdask plugin verify"`, ErrChecksum, path, got, want)
	}
	return nil
}

// Checksum returns the checksum of a file in the format used in the configuration:
// "sha256:" followed by 64 hexadecimal digits.
func Checksum(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	return digest(f)
}

func digest(f io.Reader) (string, error) {
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return "sha256:" + hex.EncodeToString(h.Sum(nil)), nil
}

// OwnerUID returns the UID of a file's owner, or -1 if the platform has none.
func OwnerUID(st fs.FileInfo) int { return fsutil.OwnerUID(st) }

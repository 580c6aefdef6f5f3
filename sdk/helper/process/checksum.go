package process

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// ErrChecksum indicates that a file does not match its configured checksum.
var ErrChecksum = errors.New("checksum mismatch")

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

package program

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// self caches the ID of this process's executable.
var self struct {
	once  sync.Once
	id    string
	err   error
	known atomic.Bool // whether id is set
}

// Self returns the ID of the running program. The first time a program is run, this reads
// the whole executable, which takes about 25 ms for 30 MB; see [PrepareSelf].
func Self() (string, error) {
	self.once.Do(func() {
		f, err := openSelf()
		if err != nil {
			self.err = fmt.Errorf("hash own executable: %w", err)
			return
		}
		defer func() { _ = f.Close() }()

		self.id, self.err = cachedHash(f)
		if self.err != nil {
			self.err = fmt.Errorf("hash own executable: %w", self.err)
		}
		self.known.Store(self.err == nil)
	})

	return self.id, self.err
}

// KnownSelf returns the result of [Self] if it has already been computed, and "" otherwise.
func KnownSelf() string {
	if self.known.Load() {
		return self.id
	}
	return ""
}

// PrepareSelf computes this program's ID in the background, to speed up a later call to [Self].
func PrepareSelf() { go func() { _, _ = Self() }() }

// SetSelf makes [Self] return id without reading the executable. It is intended for
// processes that receive their ID from a parent running the same executable. It has no
// effect once Self has been called.
func SetSelf(id string) {
	if ValidID(id) {
		self.once.Do(func() {
			self.id = id
			self.known.Store(true)
		})
	}
}

// Hash returns the ID of an executable with the given contents.
func Hash(content io.Reader) (string, error) {
	h := sha256.New()
	buf := make([]byte, 256<<10)
	if _, err := io.CopyBuffer(writerOnly{h}, content, buf); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// writerOnly hides a writer's other methods so that io.CopyBuffer uses the given buffer.
type writerOnly struct{ io.Writer }

// ValidID reports whether id is a well-formed program ID: 64 lowercase hexadecimal digits.
func ValidID(id string) bool {
	if len(id) != 2*sha256.Size {
		return false
	}

	for _, c := range []byte(id) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

//go:build unix

package cache

import (
	"os"
	"strings"
	"testing"
)

func TestCache_RejectsSharedDirectory(t *testing.T) {
	s := &store{directory: t.TempDir(), limit: 1 << 20}
	if err := os.Chmod(s.directory, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := s.open(); err == nil || !strings.Contains(err.Error(), "other users can access it") {
		t.Errorf("got %v", err)
	}
}

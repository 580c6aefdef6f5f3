package lockeddir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLock_HoldsIfPIDCannotBeWritten(t *testing.T) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "lock"), os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()

	if err := lock(f); err != nil {
		t.Error(err)
	}
}

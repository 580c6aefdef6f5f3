//go:build unix

package store

import (
	"os"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testlocks"
)

func TestRemoveIfOld_KeepsBatchesWithoutLocks(t *testing.T) {
	directory := t.TempDir()
	if err := os.MkdirAll(journalIn(directory), 0o700); err != nil {
		t.Fatal(err)
	}
	testlocks.Unsupported(t, directory)

	if err := RemoveIfExpired(directory); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(directory); err != nil {
		t.Errorf("batches that may be in use were removed: %v", err)
	}
}

//go:build unix

package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestIsOwned_DoesNotProbeOthersInSharedDirectory(t *testing.T) {
	shared := t.TempDir()
	path := filepath.Join(shared, "other")
	past := time.Now().Add(-time.Hour)
	err := errors.Join(os.Chmod(shared, 0o700|fs.ModeSticky), os.Mkdir(path, 0o700), os.Chtimes(path, past, past))
	info, statErr := os.Lstat(path)
	if err != nil || statErr != nil {
		t.Fatal(err, statErr)
	}
	info.Sys().(*syscall.Stat_t).Uid++

	if IsOwned(path, info) {
		t.Error("accepted another user's directory")
	}
	if after, err := os.Lstat(path); err != nil || !after.ModTime().Equal(info.ModTime()) {
		t.Errorf("wrote to another user's directory: %v", err)
	}
}

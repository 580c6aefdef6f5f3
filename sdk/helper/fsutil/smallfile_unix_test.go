//go:build unix

package fsutil

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestRead_RejectsEndlessFiles(t *testing.T) {
	if _, err := ReadSmall("/dev/zero", 1); err == nil ||
		!strings.Contains(err.Error(), "/dev/zero: file is larger than the limit of 1 MiB") {
		t.Errorf("got %v", err)
	}

	silent := filepath.Join(t.TempDir(), "silent")
	written := filepath.Join(t.TempDir(), "written")
	for _, path := range []string{silent, written} {
		if err := syscall.Mkfifo(path, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := readWithin(silent, 1, time.Millisecond); err == nil || !strings.Contains(err.Error(), "did not end within 1ms") {
		t.Errorf("got %v", err)
	}
	if err := os.WriteFile(silent, nil, 0); err != nil { // releases the reader
		t.Error(err)
	}

	go func() { _ = os.WriteFile(written, []byte("text"), 0) }() // a failure shows as missing data
	if data, err := readWithin(written, 1, time.Minute); err != nil || string(data) != "text" {
		t.Errorf("got %q, %v", data, err)
	}
}

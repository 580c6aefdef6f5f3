//go:build amd64 || arm64

package sharedmemory

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// writeFile creates a read-only file on disk and returns its path.
func writeFile(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(path, content, 0o400); err != nil {
		t.Fatal(err)
	}
	return path
}

func mapPath(t *testing.T, path string) ([]byte, error) {
	t.Helper()
	file, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return Map(file)
}

// File-backed pages are not charged to any process, since the kernel can evict them.
func TestFiles_Shared(t *testing.T) {
	want := pattern(32<<20 + 17)
	path := writeFile(t, want)
	external := func() int64 {
		status, err := procfs.Self.Status()
		if err != nil {
			t.Fatal(err)
		}
		return ExternalBytes(os.Getpid(), status)
	}

	before := external()
	mapped, err := mapPath(t, path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(mapped, want) || !bytes.Equal(share(t, mapped[5:]), want[5:]) {
		t.Error("this process or another one reads another content")
	}
	if !writeFails(mapped) {
		t.Error("the file can be changed")
	}

	if grown := external() - before; grown < int64(len(want)) {
		t.Errorf("%d bytes of %d are not counted", grown, len(want))
	}
	runtime.KeepAlive(mapped)
}

func TestFiles_RejectWritable(t *testing.T) {
	path := writeFile(t, pattern(1<<20))
	if err := os.Chmod(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := mapPath(t, path); err == nil {
		t.Error("it was mapped")
	}
}

// Truncating the file simulates a disk error.
func TestFiles_ReadErrorsDoNotCrash(t *testing.T) {
	path := writeFile(t, pattern(1<<20))
	mapped, err := mapPath(t, path)
	if err == nil {
		err = errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 1<<19))
	}
	if err != nil {
		t.Fatal(err)
	}

	read := func() error { return errors.New(string(bytes.ToUpper(mapped))) }
	if err := CatchReadError(read); !errors.Is(err, io.ErrUnexpectedEOF) || !strings.Contains(err.Error(), "offset 524288:") {
		t.Errorf("got %.100q", err)
	}
	if err := ReadError(addressOf(mapped)); err != nil {
		t.Errorf("the first byte: %v", err)
	}

	mapped = mapped[:1<<19]
	if got := CatchReadError(read); len(got.Error()) < 1<<19 {
		t.Errorf("the rest cannot be read: %.100q", got)
	}

	defer func() {
		if r := recover(); r != "other" {
			t.Errorf("another panic became %v", r)
		}
	}()
	_ = CatchReadError(func() error { panic("other") })
}

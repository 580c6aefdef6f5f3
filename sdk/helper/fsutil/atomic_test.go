//go:build unix

package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWriteAtomic_Options(t *testing.T) {
	abort := func() error { return fs.ErrInvalid }

	for name, tt := range map[string]struct {
		options WriteOptions
		content string
		mode    fs.FileMode
		err     error
	}{
		"default":       {WriteOptions{}, "new", 0o600, nil},
		"mode":          {WriteOptions{Mode: 0o666}, "new", 0o666, nil},
		"keep existing": {WriteOptions{KeepExisting: true}, "old", 0o400, nil},
		"aborted":       {WriteOptions{BeforeCommit: abort}, "old", 0o400, fs.ErrInvalid},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, strings.Repeat("x", 255)) // leaves no room for a suffix
			if err := os.WriteFile(path, []byte("old"), 0o400); err != nil {
				t.Fatal(err)
			}

			if err := WriteAtomic(path, tt.options, Content("new")); !errors.Is(err, tt.err) {
				t.Fatalf("got %v, want %v", err, tt.err)
			}

			if got, err := os.ReadFile(path); string(got) != tt.content {
				t.Errorf("content is %q, %v; want %q", got, err, tt.content)
			}
			if info, err := os.Stat(path); err != nil || info.Mode() != tt.mode {
				t.Errorf("file is %v, %v; want mode %v", info, err, tt.mode)
			}
			if entries, err := os.ReadDir(dir); len(entries) != 1 {
				t.Errorf("directory has %v, %v", entries, err)
			}
		})
	}
}

func TestWriteAtomic_ErrorNamesTarget(t *testing.T) {
	path := filepath.Join(t.TempDir(), "missing", "file")

	err := WriteAtomic(path, WriteOptions{}, Content(""))
	if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), path) {
		t.Errorf("got %v", err)
	}
}

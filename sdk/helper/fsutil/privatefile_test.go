//go:build unix

package fsutil

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWrite_Atomic(t *testing.T) {
	path := filepath.Join(t.TempDir(), "private", "x.txt")
	for _, content := range []string{"old, and longer", "new"} {
		if err := WritePrivate(path, Content(content)); err != nil {
			t.Fatal(err)
		}
	}

	errFull := errors.New("the disk is full")
	if err := WritePrivate(path, func(w io.Writer) error { return errors.Join(Content("half")(w), errFull) }); !errors.Is(err, errFull) {
		t.Errorf("got %v", err)
	}

	f, size, err := OpenPrivate(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()

	if b, err := io.ReadAll(f); string(b) != "new" || size != 3 || err != nil {
		t.Errorf("%q of %d bytes, %v", b, size, err)
	}
	if files, err := os.ReadDir(filepath.Dir(path)); len(files) != 1 {
		t.Errorf("%v, %v", files, err)
	}
}

func TestAccess_RejectsWritableByOthers(t *testing.T) {
	for want, spoil := range map[string]func(path string) error{
		"file is accessible by other users (mode 0644": func(path string) error { return os.Chmod(path, 0o644) },
		"is accessible by other users (mode 0755)":     func(path string) error { return os.Chmod(filepath.Dir(path), 0o755) },
		"not a regular file": func(path string) error {
			return errors.Join(os.Remove(path), os.Mkdir(path, 0o700))
		},
	} {
		path := filepath.Join(t.TempDir(), "private", "x.txt")
		if err := WritePrivate(path, Content("x")); err != nil {
			t.Fatal(err)
		}

		if err := spoil(path); err != nil {
			t.Fatal(err)
		}
		if _, _, err := OpenPrivate(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestAccess_RevokesGroup(t *testing.T) {
	path := filepath.Join(t.TempDir(), "private", "x.txt")
	for _, use := range []func() error{
		func() error { return WritePrivate(path, Content("x")) },
		func() error {
			f, _, err := OpenPrivate(path)
			return errors.Join(err, f.Close())
		},
	} {
		if err := errors.Join(WritePrivate(path, Content("x")), os.Chmod(path, 0o660), os.Chmod(filepath.Dir(path), 0o770|os.ModeSetgid), use()); err != nil {
			t.Fatal(err)
		}

		for _, p := range []string{path, filepath.Dir(path)} {
			if st, err := os.Stat(p); err != nil || st.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s: %v, %v", p, st, err)
			}
		}
	}
}

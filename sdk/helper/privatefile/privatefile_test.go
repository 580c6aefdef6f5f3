//go:build unix

package privatefile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func text(s string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, s)
		return err
	}
}

func TestAFileIsReplacedAsAWhole(t *testing.T) {
	path := filepath.Join(t.TempDir(), "private", "x.txt")
	for _, content := range []string{"old, and longer", "new"} {
		if err := Write(path, text(content)); err != nil {
			t.Fatal(err)
		}
	}

	errFull := errors.New("the disk is full")
	if err := Write(path, func(w io.Writer) error { return errors.Join(text("half")(w), errFull) }); !errors.Is(err, errFull) {
		t.Errorf("got %v", err)
	}

	f, size, err := Open(path)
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

func TestAFileThatOthersMayHaveChangedIsRefused(t *testing.T) {
	for want, spoil := range map[string]func(path string) error{
		"file is accessible by other users (mode 0644": func(path string) error { return os.Chmod(path, 0o644) },
		"is accessible by other users (mode 0755)":     func(path string) error { return os.Chmod(filepath.Dir(path), 0o755) },
		"not a regular file": func(path string) error {
			return errors.Join(os.Remove(path), os.Mkdir(path, 0o700))
		},
	} {
		path := filepath.Join(t.TempDir(), "private", "x.txt")
		if err := Write(path, text("x")); err != nil {
			t.Fatal(err)
		}

		if err := spoil(path); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Open(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestTheGroupsAccessIsRevoked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "private", "x.txt")
	for _, use := range []func() error{
		func() error { return Write(path, text("x")) },
		func() error {
			f, _, err := Open(path)
			return errors.Join(err, f.Close())
		},
	} {
		if err := errors.Join(Write(path, text("x")), os.Chmod(path, 0o660), os.Chmod(filepath.Dir(path), 0o770|os.ModeSetgid), use()); err != nil {
			t.Fatal(err)
		}

		for _, p := range []string{path, filepath.Dir(path)} {
			if st, err := os.Stat(p); err != nil || st.Mode().Perm()&0o077 != 0 {
				t.Errorf("%s: %v, %v", p, st, err)
			}
		}
	}
}

//go:build unix

package program

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestHashCache_InvalidatedOnChange(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CACHE_HOME", filepath.Join(home, "cache"))
	known := filepath.Join(home, "cache", "gdask", "hashes", "files")

	path := filepath.Join(home, "program")
	hash := func() string {
		t.Helper()

		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }()

		id, err := cachedHash(f)
		if err != nil {
			t.Fatal(err)
		}
		return id
	}

	replace := func(path, old, changed string) {
		t.Helper()

		content, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, bytes.ReplaceAll(content, []byte(old), []byte(changed)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	if err := os.WriteFile(path, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}

	first := hash()
	if want, _ := Hash(strings.NewReader("content")); first != want {
		t.Errorf("the hash is %s, want %s", first, want)
	}

	marked := strings.Repeat("0", 64)
	replace(known, first, marked)
	if got := hash(); got != marked {
		t.Errorf("the second time it is %s: the file was read again", got)
	}

	if err := os.WriteFile(path, []byte("changed, and longer"), 0o600); err != nil {
		t.Fatal(err)
	}
	if want, _ := Hash(strings.NewReader("changed, and longer")); hash() != want {
		t.Error("a changed file has the hash of the old one")
	}

	replace(known, "\n", "\n\n \nnonsense "+strings.Repeat("x", 100)+"\n")
	if want, _ := Hash(strings.NewReader("changed, and longer")); hash() != want {
		t.Error("a broken list of hashes does harm")
	}

	if err := os.Chmod(filepath.Dir(known), 0o777); err != nil {
		t.Fatal(err)
	}

	replace(known, " ", "0 ")
	if want, _ := Hash(strings.NewReader("changed, and longer")); hash() != want {
		t.Error("a list that others may write is used")
	}
}

func TestHashCache_SkipsCoarseTimestamps(t *testing.T) {
	st := unix.Stat_t{Ino: 1, Size: 100}
	st.Ctim.Sec = 1_800_000_000
	if v := versionOf(&st); v != "" {
		t.Errorf("a file that may have changed within a second has the version %q", v)
	}

	st.Ctim.Nsec = 1000
	if versionOf(&st) == "" {
		t.Error("a file with an exact time has no version")
	}
}

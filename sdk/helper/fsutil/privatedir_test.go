//go:build unix

package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// The last process to use a parent directory removes it, possibly while others are starting.
func TestParent_RemovedConcurrently(t *testing.T) {
	parent := filepath.Join(t.TempDir(), "parent")
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 200 {
				if err := MakePrivateDir(parent); err != nil {
					t.Error(err)
					return
				}
				_ = os.Remove(parent) // may already be gone
			}
		})
	}

	wg.Wait()
}

func TestParent_RejectsNonPrivate(t *testing.T) {
	private := filepath.Join(t.TempDir(), "new")
	open := t.TempDir()

	for range 2 {
		if err := MakePrivateDir(private); err != nil {
			t.Fatal(err)
		}
	}

	if err := os.Chmod(open, 0o755); err != nil {
		t.Fatal(err)
	}

	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(private, link); err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]string{open: "chmod 700", link: "not a directory"} {
		if err := MakePrivateDir(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", path, err, want)
		}
	}
}

// otherDirectoryEnv names a directory that appears to be owned by the current user but is not.
const otherDirectoryEnv = "TEST_OTHER_DIRECTORY"

// In a user namespace, all unmapped users share the same UID.
func TestPrivate_RejectsAmbiguousUID(t *testing.T) {
	if dir := os.Getenv(otherDirectoryEnv); dir != "" {
		if err := MakePrivateDir(dir); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), dir) {
			t.Error(err)
		}
		return
	}

	own := t.TempDir()
	dir := filepath.Join(own, "d")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, 12345, -1)); err != nil {
		t.Log("nothing is checked, since only root can make it: ", err)
		return
	}

	for _, parent := range []string{own, filepath.Dir(own)} { // TempDir creates both
		if err := os.Chmod(parent, 0o755); err != nil {
			t.Fatal(err)
		}
	}

	nobody := exec.Command("unshare", "--user", "--map-user=65534", os.Args[0], "-test.run=^"+t.Name()+"$")
	nobody.Env = append(os.Environ(), otherDirectoryEnv+"="+dir)

	if out, err := nobody.CombinedOutput(); err != nil {
		if errors.Is(err, exec.ErrNotFound) || strings.HasPrefix(string(out), "unshare: ") {
			t.Logf("nothing is checked, since this machine allows no user namespaces: %v %s", err, out)
			return
		}
		t.Errorf("%v: %s", err, out)
	}
}

//go:build unix

package lockeddir

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/testing/testlocks"
)

func TestRemoveAbandoned_OnlySomeHostsHaveLocks(t *testing.T) {
	parent := t.TempDir()
	create := func() *Dir {
		d, err := Make(parent, "x-", ".lock")
		if err != nil {
			t.Fatal(err)
		}
		return d
	}

	locked := create()
	restore := testlocks.Unsupported(t, parent)
	unlocked := create()

	if err := RemoveAbandoned(parent, "x-", ".lock"); err != nil {
		t.Errorf("without locks: %v", err)
	}
	restore()
	if err := RemoveAbandoned(parent, "x-", ".lock"); err != nil {
		t.Errorf("with locks: %v", err)
	}

	for _, d := range []*Dir{locked, unlocked} {
		if _, err := os.Stat(d.Path()); err != nil {
			t.Errorf("a directory in use was removed: %v", err)
		}
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	}
	if left := entries(t, parent); len(left) > 0 {
		t.Errorf("Close left %q", left)
	}
}

func TestLock_ExcludesWithoutFileSystemSupport(t *testing.T) {
	home := t.TempDir()
	alias := filepath.Join(t.TempDir(), "alias")
	if err := os.Symlink(home, alias); err != nil {
		t.Fatal(err)
	}
	testlocks.Unsupported(t, home)

	once, cancel := context.WithCancel(t.Context())
	cancel()

	for range 2 {
		unlock, err := Lock(once, filepath.Join(home, "state", "lock"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Lock(once, filepath.Join(alias, "state", "lock")); !errors.Is(err, fsutil.ErrLocked) {
			t.Errorf("second lock: %v", err)
		}

		unlockOther, err := Lock(once, filepath.Join(home, "state", "other"))
		if err != nil {
			t.Fatalf("unrelated lock: %v", err)
		}
		unlockOther()
		unlock()
	}

	if left := entries(t, filepath.Join(home, "state")); len(left) > 0 {
		t.Errorf("unlock left %q", left)
	}
}

//go:build unix

package program

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/testing/testlocks"
)

func openProgram(t *testing.T, s *Store, id string) *os.File {
	t.Helper()

	e, err := s.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.File.Close() })
	return e.File
}

func TestStore_EvictsOnNFS(t *testing.T) {
	testlocks.NFS(t)
	s := openStore(t, filepath.Join(t.TempDir(), "store"), 200)
	inUse := put(t, s, 1)
	unused := put(t, s, 2)
	openProgram(t, s, inUse)
	setLastUsed(t, s, inUse, 1)

	put(t, s, 3)

	if s.Has(unused) {
		t.Error("the unused program was not evicted")
	}
	if info, err := os.Stat(s.path(inUse)); err != nil || info.Mode() != 0o500 {
		t.Errorf("the program in use has changed: %v, %v", info, err)
	}
}

func TestStore_KeepsProgramsWithoutLocks(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "store"), 100)
	testlocks.Unsupported(t, s.dir)

	for _, id := range []string{put(t, s, 1), put(t, s, 2)} {
		if err := s.Remove(id); !errors.Is(err, ErrInUse) {
			t.Errorf("Remove: got %v, want ErrInUse", err)
		}
		openProgram(t, s, id)
	}
}

func TestStore_ConcurrentWritersWithoutLocks(t *testing.T) {
	s := openStore(t, filepath.Join(t.TempDir(), "store"), 0)
	testlocks.Unsupported(t, s.dir)

	content, id := script(t, 1)
	slow, err := s.Create(t.Context(), id, int64(len(content)))
	if err != nil {
		t.Fatal(err)
	}
	inUse := openProgram(t, s, put(t, s, 1))

	if _, err := slow.Write([]byte(content)); err != nil {
		t.Fatal(err)
	}
	if err := slow.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}

	if !fsutil.IsAt(inUse, s.path(id)) {
		t.Error("the program in use was replaced")
	}
	if left, _ := filepath.Glob(s.path(id) + ".*"); len(left) > 0 {
		t.Errorf("partial files remain: %q", left)
	}
}

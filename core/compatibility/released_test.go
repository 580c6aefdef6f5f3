package compatibility_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// releasedTree returns the source directory of a commit, extracting it from git on first use.
func releasedTree(t *testing.T, commit string) string {
	t.Helper()
	dir, err := filepath.Abs(filepath.Join(thisTree, "bin", "released", commit))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "go.mod")); !errors.Is(err, fs.ErrNotExist) {
		return dir
	}
	if _, err := tryRun(t.Context(), thisTree, nil, "git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		t.Fatalf("released commit %s is missing from this clone; fetch it with `git fetch --unshallow` (%v)", commit, err)
	}
	archive := filepath.Join(t.TempDir(), "source.tar")
	run(t, thisTree, nil, "git", "archive", "--output="+archive, commit)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	run(t, dir, nil, "tar", "-xf", archive)
	return dir
}

// A release is the baseline that a tree is compared against.
type release struct {
	commit string
	list   list // nil while the list is being written
}

// releases returns the released commits, oldest first.
func releases(t *testing.T) []string {
	t.Helper()
	return readLines(t, "released.txt")
}

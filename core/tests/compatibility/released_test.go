package compatibility_test

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

var candidateCommit = flag.String("candidate", "", "`commit` to check instead of this tree")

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

// candidate returns the source directory under test.
func candidate(t *testing.T) string {
	t.Helper()
	if *candidateCommit != "" {
		return releasedTree(t, *candidateCommit)
	}
	return absolute(t, thisTree)
}

// releasedTree returns the source directory of a commit, extracting it from Git on first use.
// What is built in that directory is reused by later runs.
func releasedTree(t *testing.T, commit string) string {
	t.Helper()
	parent := absolute(t, cmp.Or(os.Getenv("RELEASES"), filepath.Join(thisTree, "bin", "released")))

	return create(t, filepath.Join(parent, commit), func(dir string) {
		run(t, thisTree, nil, ".tools/extract-commit.sh", commit, dir)
	})
}

// creations maps each path given to create to its *creation.
var creations sync.Map

type creation struct {
	once      sync.Once
	succeeded bool
}

// create calls build for the first test that needs path, makes the other tests wait for it,
// and returns path.
func create(t *testing.T, path string, build func(path string)) string {
	t.Helper()
	entry, _ := creations.LoadOrStore(path, new(creation))
	c := entry.(*creation)

	c.once.Do(func() {
		build(path)
		c.succeeded = true
	})
	if !c.succeeded {
		t.Fatalf("another test failed to create %s", path)
	}
	return path
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

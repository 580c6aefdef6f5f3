//go:build compatible

package compatibility_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// pythonPackages are the packages in sdk/python that users import.
var pythonPackages = []string{"gdask", "gdask_program", "gdask_token"}

func python(t *testing.T) string {
	t.Helper()
	interpreter := os.Getenv("GDASK_PYTHON")
	if interpreter == "" {
		t.Fatal("set GDASK_PYTHON to a Python interpreter with Dask, or run make compatible")
	}
	return interpreter
}

// pythonAPI lists the public names and signatures of the Python packages in tree.
func pythonAPI(t *testing.T, tree string, against release) list {
	t.Helper()

	source := filepath.Join(tree, "sdk", "python")
	args := []string{"testdata/listpython.py"}
	if against.list != nil {
		args = append(args, "--inherited")
	}

	for _, name := range pythonPackages {
		if _, err := os.Stat(filepath.Join(source, name, "__init__.py")); err == nil {
			args = append(args, name)
		}
	}
	return parseList(string(run(t, "", privateEnv(t, "PYTHONPATH="+source), python(t), args...)))
}

func TestCompare_PythonAPIChanges(t *testing.T) {
	tree := func(source string) string {
		return writeTree(t, map[string]string{"sdk/python/gdask/__init__.py": "import queue\n" + source})
	}

	before := tree(`__all__ = ["Client", "gone", "grows"]
class Client(queue.Queue):
    def qsize(self): ...
    def renamed(self, old): ...
    def wait(self, timeout=1): ...
    def close(self): ...
def gone(): ...
def grows(a): ...`)

	after := tree(`__all__ = ["Client", "grows", "added"]
class Client(queue.Queue):
    def renamed(self, new): ...
    def wait(self, timeout=2): ...
    def close(self, *, reason): ...
def grows(a, b=None): ...
def added(): ...`)

	released := pythonAPI(t, before, release{})
	found := firstLines(released.broken(pythonAPI(t, after, release{list: released}), nil))

	want := []string{
		"gdask.Client.close requires has changed",
		"gdask.Client.renamed requires has changed",
		"gdask.Client.renamed(1) has changed",
		"gdask.Client.renamed(old=) was removed",
		"gdask.Client.wait(timeout) default has changed",
		"gdask.gone was removed",
		"gdask.gone requires was removed",
	}
	if !slices.Equal(found, want) {
		t.Errorf("got %q, want %q", found, want)
	}
}

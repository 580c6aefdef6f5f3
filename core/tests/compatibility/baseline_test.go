// Package compatibility_test checks two promises: programs that follow the baseline's manual keep
// working, and data that any release has stored still opens. See "Compatibility" in core/CONTRIBUTING.md.
package compatibility_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// thisTree returns the root of the source tree that contains these tests.
func thisTree(t *testing.T) string {
	t.Helper()
	return absolute(t, "../../..")
}

// baselineCommit returns the release that this tree is compared with.
func baselineCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(readFile(t, "baseline.txt"))
}

// baselineTree returns the baseline's source directory.
func baselineTree(t *testing.T) string {
	t.Helper()
	return commitTree(t, baselineCommit(t))
}

// commitTree returns the source directory of a commit, extracting it from Git on first use.
// What is built in that directory is reused by later runs.
func commitTree(t *testing.T, commit string) string {
	t.Helper()
	parent := absolute(t, cmp.Or(os.Getenv("RELEASES"), filepath.Join(thisTree(t), "bin", "released")))

	return create(t, filepath.Join(parent, commit), func(dir string) {
		run(t, thisTree(t), nil, ".tools/extract-commit.sh", commit, dir)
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

// run runs a command and returns its stdout. A nil env means the test's own environment.
func run(t *testing.T, dir string, env []string, name string, args ...string) []byte {
	t.Helper()
	out, err := tryRun(t.Context(), dir, env, name, args...)
	if err != nil {
		t.Fatalf("%v%s", err, out)
	}
	return out
}

// tryRun is like run, but returns an error that includes stderr.
func tryRun(ctx context.Context, dir string, env []string, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	var stderr bytes.Buffer
	cmd.Dir = dir
	cmd.Env = env
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, &stderr)
	}
	return out, err
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readLines returns the lines of a file, without blank lines and comments.
func readLines(t *testing.T, path string) []string {
	t.Helper()

	var lines []string
	for line := range strings.Lines(readFile(t, path)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines
}

// writeFile creates a file and its directories. They are private, as gdask requires of its state.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

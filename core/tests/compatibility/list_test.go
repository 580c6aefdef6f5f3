// Package compatibility_test checks that gdask's user-facing interfaces stay compatible
// with earlier releases.
package compatibility_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var released = flag.String("released", "", "`commit` to write the lists for")

// thisTree is the root of the source tree that contains these tests.
const thisTree = "../../.."

// list maps the name of each item that users can rely on, such as a flag, to its definition.
type list map[string]string

// String formats the list with one entry per line.
func (l list) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(l)) {
		fmt.Fprintf(&b, "%s: %s\n", name, l[name])
	}
	return b.String()
}

func parseList(text string) list {
	l := list{}
	for line := range strings.Lines(text) {
		if name, is, ok := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); ok && !strings.HasPrefix(line, "#") {
			l[name] = is
		}
	}
	return l
}

// readExceptions returns the entries of a release that may change or disappear, with the reason for each.
func readExceptions(t *testing.T, commit string) list {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", commit, "exceptions.txt"))
	if err != nil {
		t.Fatal(err)
	}
	return parseList(string(text))
}

// broken returns the entries that were removed or changed. New entries are allowed.
func (l list) broken(today, exceptions list) []string {
	var found []string
	for _, name := range slices.Sorted(maps.Keys(l)) {
		is, ok := today[name]
		switch {
		case exceptions[name] != "" || (ok && (is == l[name] || "pointer "+is == l[name] || acceptsMore(l[name], is))):
		case !ok:
			found = append(found, fmt.Sprintf("%s was removed\n  released: %s", name, l[name]))
		default:
			found = append(found, fmt.Sprintf("%s has changed\n  released: %s\n  now:      %s", name, l[name], is))
		}
	}
	return found
}

// acceptsMore reports whether a key accepts a superset of its former types. Entries have
// the form ["array","string"], default null.
func acceptsMore(was, is string) bool {
	types, rest, ok := strings.Cut(was, "]")
	typesNow, restNow, okNow := strings.Cut(is, "]")
	return ok && okNow && rest == restNow &&
		!slices.ContainsFunc(strings.Split(strings.TrimPrefix(types, "["), ","), func(t string) bool {
			return !strings.Contains(typesNow, t)
		})
}

// A lister lists one aspect of a source tree, for comparison against a release.
type lister func(t *testing.T, tree string, against release) list

// once returns a lister that runs read only once, for lists that do not depend on the release.
func once(read func(t *testing.T, tree string) list) lister {
	var cached list
	return func(t *testing.T, tree string, _ release) list {
		t.Helper()
		if cached == nil {
			cached = read(t, tree)
		}
		return cached
	}
}

// checkList compares this tree with the named list of every release.
// With -released, it writes that list for the given commit instead.
func checkList(t *testing.T, name string, read lister) {
	t.Helper()

	h := releaseHistory(t)
	if *released != "" {
		l := read(t, releasedTree(t, *released), release{commit: *released})
		h.writeList(t, *released, name, l)
		return
	}

	t.Parallel()
	for _, commit := range h.commits {
		t.Run(commit, func(t *testing.T) {
			was := h.readList(t, commit, name)
			if len(was) < 10 {
				t.Fatalf("the %s list has only %d entries", name, len(was))
			}
			broken := was.broken(read(t, candidate(t), release{commit, was}), readExceptions(t, commit))
			if len(broken) > 0 {
				t.Errorf("%s\nUsers rely on these. Restore them, or leave an alias. If the released behavior was wrong,\n"+
					"add the entry and the reason to core/tests/compatibility/testdata/%s/exceptions.txt.", strings.Join(broken, "\n"), commit)
			}
		})
	}
}

// run runs a command and returns its output.
func run(t *testing.T, dir string, env []string, name string, args ...string) []byte {
	t.Helper()
	out, err := tryRun(t.Context(), dir, env, name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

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

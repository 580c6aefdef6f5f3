package compatibility_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A release stores each list as its difference from the previous release's, as Go does in api/go1.N.txt.
// The line "NAME: DEFINITION" adds or changes an entry, and the line "- NAME" removes one.
const removalPrefix = "- "

// differenceFrom returns the text that turns previous into l. Removals come first.
func (l list) differenceFrom(previous list) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(previous)) {
		if _, ok := l[name]; !ok {
			b.WriteString(removalPrefix + name + "\n")
		}
	}

	changed := list{}
	for name, is := range l {
		if was, ok := previous[name]; !ok || was != is {
			changed[name] = is
		}
	}
	return b.String() + changed.String()
}

// apply changes l as a difference says. It rejects a line that has no effect, which is a sign that the
// difference was written for another list.
func (l list) apply(difference string) error {
	for line := range strings.Lines(difference) {
		line = strings.TrimSuffix(line, "\n")

		if name, is, ok := strings.Cut(line, ": "); ok {
			if was, ok := l[name]; ok && was == is {
				return fmt.Errorf("%q is the same in the previous release", name)
			}
			l[name] = is
			continue
		}

		name, ok := strings.CutPrefix(line, removalPrefix)
		if !ok {
			return fmt.Errorf(`invalid line %q; want "NAME: DEFINITION" or "- NAME"`, line)
		}
		if _, ok := l[name]; !ok {
			return fmt.Errorf("cannot remove %q, which the previous release does not have", name)
		}
		delete(l, name)
	}
	return nil
}

// A history locates the stored lists of all releases.
type history struct {
	directory string   // has a subdirectory for each commit
	commits   []string // oldest first
}

func releaseHistory(t *testing.T) history {
	t.Helper()
	return history{directory: "testdata", commits: releases(t)}
}

func (h history) path(commit, name string) string {
	return filepath.Join(h.directory, commit, name+".txt")
}

// position returns the index of a commit in h.commits.
func (h history) position(t *testing.T, commit string) int {
	t.Helper()
	i := slices.Index(h.commits, commit)
	if i < 0 {
		t.Fatalf("%s is not in released.txt; run make compatible-lists RELEASED=%[1]s", commit)
	}
	return i
}

// readList returns a release's complete list.
func (h history) readList(t *testing.T, commit, name string) list {
	t.Helper()
	return h.combine(t, h.commits[:h.position(t, commit)+1], name)
}

// combine applies the differences of commits to an empty list, in order.
func (h history) combine(t *testing.T, commits []string, name string) list {
	t.Helper()

	l := list{}
	for _, commit := range commits {
		path := h.path(commit, name)
		difference, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := l.apply(string(difference)); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	return l
}

// writeList stores a release's complete list. If there is a next release, its difference is rewritten too,
// so that the lists of later releases stay the same.
func (h history) writeList(t *testing.T, commit, name string, l list) {
	t.Helper()

	i := h.position(t, commit)
	previous := h.combine(t, h.commits[:i], name)
	differences := map[string]string{commit: l.differenceFrom(previous)}
	if i+1 < len(h.commits) {
		next := h.commits[i+1]
		differences[next] = h.readList(t, next, name).differenceFrom(l)
	}

	for commit, difference := range differences {
		if err := os.WriteFile(h.path(commit, name), []byte(difference), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCompare_DifferenceRoundTrips(t *testing.T) {
	for name, c := range map[string]struct {
		previous, next list
		want           string
	}{
		"first release":    {list{}, list{"b": "2", "a": "1"}, "a: 1\nb: 2\n"},
		"no change":        {list{"a": "1"}, list{"a": "1"}, ""},
		"all three kinds":  {list{"same": "1", "changed": "2", "gone": "3"}, list{"same": "1", "changed": "4", "new": "5"}, "- gone\nchanged: 4\nnew: 5\n"},
		"empty definition": {list{"gone": ""}, list{"new": ""}, "- gone\nnew: \n"},
		"separators":       {list{"- gone:": "1"}, list{"- new:": "a: b"}, "- - gone:\n- new:: a: b\n"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.next.differenceFrom(c.previous); got != c.want {
				t.Errorf("the difference is %q, want %q", got, c.want)
			}

			got := maps.Clone(c.previous)
			if err := got.apply(c.want); err != nil || !maps.Equal(got, c.next) {
				t.Errorf("applying it gives %q and error %v, want %q", got, err, c.next)
			}
		})
	}
}

func TestCompare_InvalidDifferences(t *testing.T) {
	for difference, want := range map[string]string{
		"a\n":    `invalid line "a"`,
		"- b\n":  `cannot remove "b"`,
		"a: 1\n": `"a" is the same`,
	} {
		err := list{"a": "1"}.apply(difference)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %s", difference, err, want)
		}
	}
}

func TestCompare_RewritingReleaseKeepsOthers(t *testing.T) {
	want := map[string]list{
		"first":  {"kept": "1", "returns": "2"},
		"second": {"kept": "1", "mistake": "3"},
		"third":  {"kept": "1", "mistake": "3", "returns": "2"},
	}

	h := history{directory: t.TempDir()}
	for _, commit := range []string{"first", "second", "third"} {
		if err := os.Mkdir(filepath.Join(h.directory, commit), 0o700); err != nil {
			t.Fatal(err)
		}
		h.commits = append(h.commits, commit)
		h.writeList(t, commit, "api", want[commit])
	}

	stored, err := os.ReadFile(h.path("second", "api"))
	if err != nil || string(stored) != "- returns\nmistake: 3\n" {
		t.Errorf("stored %q with error %v, want only the difference", stored, err)
	}

	want["second"] = list{"kept": "1", "correction": "4"}
	h.writeList(t, "second", "api", want["second"])

	for commit, l := range want {
		if got := h.readList(t, commit, "api"); !maps.Equal(got, l) {
			t.Errorf("%s has %q, want %q", commit, got, l)
		}
	}
}

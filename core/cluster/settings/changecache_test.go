package settings

import (
	"os"
	"testing"
	"time"
)

// rewrite replaces a file's contents, and sets its modification time.
func rewrite(t *testing.T, path, text string, modified time.Time) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(path, modified, modified); err != nil {
		t.Fatal(err)
	}
}

func TestChanges_RereadsOnlyChangedFiles(t *testing.T) {
	earlier, later := time.Now().Add(-time.Hour), time.Now().Add(-time.Minute)
	secret := write(t, "secret", "one")
	text := func(threads string) string {
		return "cluster: {threads-per-worker: " + threads + "}\nworker-class: mine\nworker-secrets: {key: {file: '" + secret + "'}}"
	}

	s, err := configured(t, text("1"))
	if err != nil {
		t.Fatal(err)
	}
	source := s.Source(func(*Settings) error { return nil })
	file := source.Files()[0]

	wantChanges := func(when string, want int) {
		t.Helper()
		if changes, err := source.Changes(); err != nil || len(changes) != want {
			t.Fatalf("%s: got %v, %v; want %d changes", when, changes, err, want)
		}
	}

	rewrite(t, file, text("1"), earlier)
	rewrite(t, secret, "one", earlier)
	wantChanges("at first", 0)

	// Only a reading would notice this.
	rewrite(t, file, text("2"), earlier)
	wantChanges("with the same size and time", 0)

	rewrite(t, file, text("2"), later)
	wantChanges("after an edit", 1)

	rewrite(t, secret, "two", later)
	wantChanges("after an edit of the secret", 2)
}

func TestChangeCache_DistrustsRecentFile(t *testing.T) {
	file := write(t, "c.yaml", "")
	modified := time.Now().Add(-time.Hour)
	rewrite(t, file, "", modified)

	if c := newChangeCache(modified.Add(timestampResolution/2), []string{file}, nil); c.isValid([]string{file}) {
		t.Error("a second edit could have left the same modification time")
	}
	if c := newChangeCache(modified.Add(time.Second), []string{file}, nil); !c.isValid([]string{file}) || c.isValid([]string{file, "new.yaml"}) {
		t.Error("the cache should be valid until another file appears")
	}
}

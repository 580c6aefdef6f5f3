package catalog

import (
	"os"
	"path/filepath"
	"testing"
)

// replaceFile writes a new file, as an installation does.
func replaceFile(t *testing.T, path, text string) {
	t.Helper()
	_ = os.Remove(path)
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func installBuild(t *testing.T, path, lockFile, text string, source BuildSource) {
	t.Helper()
	replaceFile(t, path, text)
	if err := KeepBuild(path, lockFile, "sha256:"+text, source); err != nil {
		t.Fatal(err)
	}
}

func lockedTo(path, checksum string) Entry {
	c := Catalog{Kind: "worker", DirGroups: []DirGroup{{filepath.Dir(path)}}, LockedChecksum: func(string) string { return checksum }}
	return c.Executable("mine")
}

func TestLockedBuilds_EachLockFileGetsItsOwn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gdask-plugin-worker-mine")
	want := func(checksum, text string) {
		t.Helper()
		if got, err := os.ReadFile(lockedTo(path, checksum).Path); string(got) != text {
			t.Errorf("%q resolves to %q (%v), want %q", checksum, got, err, text)
		}
	}

	installBuild(t, path, "a", "1", BuildSource{})
	installBuild(t, path, "b", "2", BuildSource{})
	installBuild(t, path, "b", "3", BuildSource{})
	want("sha256:1", "1")
	want("sha256:3", "3")
	want("", "3")
	if links := lockedBuilds(path); len(links) != 2 {
		t.Errorf("two lock files keep %q", links)
	}

	replaceFile(t, path, "by hand")
	want("sha256:1", "by hand")
}

func TestChangedSource_FollowsCodeOfResolvedBuild(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gdask-plugin-worker-mine")
	source := t.TempDir()
	replaceFile(t, filepath.Join(source, "main.go"), "package main")
	installBuild(t, path, "a", "1", ReadBuildSource(source))

	replaceFile(t, filepath.Join(source, "main_test.go"), "package main")
	replaceFile(t, filepath.Join(source, "plugins.lock"), "format: 1")
	if got := lockedTo(path, "").ChangedSource(); got != "" {
		t.Errorf("files that are not built count as a change of %s", got)
	}

	replaceFile(t, filepath.Join(source, "main.go"), "package main // edited")
	if got := lockedTo(path, "").ChangedSource(); got != source {
		t.Errorf("after an edit: %q", got)
	}

	installBuild(t, path, "b", "2", ReadBuildSource(source))
	if a, b := lockedTo(path, "sha256:1").ChangedSource(), lockedTo(path, "sha256:2").ChangedSource(); a != source || b != "" {
		t.Errorf("after another lock file's installation: %q and %q", a, b)
	}
}

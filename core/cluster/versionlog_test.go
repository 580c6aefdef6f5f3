package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/versions"
	"github.com/gdask/gdask/sdk/program"
)

// sampleJournal returns a private copy of the versions that format 1 has stored.
func sampleJournal(t *testing.T) string {
	t.Helper()

	directory := t.TempDir()
	if err := os.CopyFS(directory, os.DirFS("testdata/versions-v1")); err != nil {
		t.Fatal(err)
	}
	for name, mode := range map[string]os.FileMode{historyFile: 0o600, versionsStore: 0o700} {
		if err := os.Chmod(filepath.Join(directory, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	return directory
}

func TestVersionLog_OpensFormat1(t *testing.T) {
	l := newVersionLog()
	defer l.close()
	if err := l.useJournal(sampleJournal(t), program.StoreOptions{Directory: t.TempDir()}); err != nil {
		t.Fatal(err)
	}

	const key = "worker//model.Model"
	var checksums []string
	for _, v := range []*versions.Version{l.accepted(), l.previous()} {
		stored, err := openVersion(t.Context(), l.store, v) // it verifies the checksums
		if err != nil {
			t.Fatal(err)
		}
		if stored.files[key].Module("late") == nil {
			t.Error("the module that the setup imports is missing")
		}
		checksums = append(checksums, stored.files[key].Module("tables").Checksum())
	}

	if checksums[0] == checksums[1] {
		t.Errorf("both versions have %s", checksums[0])
	}
	if got := l.accepted().Pools[""].Untested; !slices.Equal(got, []string{"command", "go", "python"}) {
		t.Errorf("untested for %v", got)
	}
	if rejected := l.history.RejectedFiles(); len(rejected) != 1 || rejected[0].Equal(l.accepted().Files[key]) {
		t.Errorf("rejected: %+v", rejected)
	}
}

func TestVersionLog_RefusesUnusableHistory(t *testing.T) {
	for text, want := range map[string]string{
		`{"version": 2, "accepted": "a name"}`: "format version 2, but this release supports up to 1",
		`{"version": 1}`:                       "no accepted version; remove the file",
		`{"version": 1, "acc`:                  "remove the file",
	} {
		directory := sampleJournal(t)
		if err := os.WriteFile(filepath.Join(directory, historyFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := newVersionLog().useJournal(directory, program.StoreOptions{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

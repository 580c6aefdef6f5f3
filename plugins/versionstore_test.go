package plugins

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/sdk/program"
)

func TestVersionStore_UsesNextPlaceIfWriteFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "plugin")
	if err := os.WriteFile(path, []byte("#!/bin/sh"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := openFile(catalog.Entry{Path: path})
	if err != nil {
		t.Fatal(err)
	}

	// The first place opens, but cannot get a directory.
	full, spare := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "spare")
	if err := os.Mkdir(full, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(full, "unpacked.1"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	var store, restarted VersionStore
	for _, s := range []*VersionStore{&store, &restarted} {
		s.SetPlaces(program.StoreOptions{Directory: full}, program.StoreOptions{Directory: spare})
		defer s.Close()
	}

	if stored, err := store.Add(t.Context(), f); err != nil || !strings.HasPrefix(stored, spare) {
		t.Fatalf("stored at %q, or %v", stored, err)
	}
	if opened, err := restarted.Open(t.Context(), RecordOf(f)); err != nil || !opened.Equal(f) {
		t.Errorf("opened %v, or %v", opened, err)
	}
}

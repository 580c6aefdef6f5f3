package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestSalvageSource_AcceptsDamagedFile(t *testing.T) {
	for _, name := range []string{"schedulers/a.journal", "schedulers/a.batches/journal", "schedulers/a.batches", "journal"} {
		state := t.TempDir()
		file := filepath.Join(state, name, "0000000002-10.closed")
		err := errors.Join(
			os.MkdirAll(filepath.Join(state, "schedulers/a.batches/journal"), 0o700),
			os.MkdirAll(filepath.Dir(file), 0o700),
			os.WriteFile(file, nil, 0o600))
		if err != nil {
			t.Fatal(err)
		}

		if root, _, _, err := salvageSource(file); err != nil || root != state {
			t.Errorf("%s: got %s, %v", name, root, err)
		}
	}
}

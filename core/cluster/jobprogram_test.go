package cluster

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/program"
)

func TestHoldProgram_EvictsOnlyUnusedCopies(t *testing.T) {
	store, err := program.OpenStore(program.StoreOptions{Directory: filepath.Join(t.TempDir(), "programs")})
	if err != nil {
		t.Fatal(err)
	}

	pathOf := func(id string) string { return filepath.Join(store.Dir(), id) }
	age := func(id string) {
		longAgo := time.Now().AddDate(-1, 0, 0)
		if err := os.Chtimes(pathOf(id), longAgo, longAgo); err != nil {
			t.Fatal(err)
		}
	}

	ids := map[string]string{}
	for _, name := range []string{"running", "starting", "unused"} {
		ids[name], _, err = store.Put(t.Context(), func(w io.Writer) error {
			_, err := io.WriteString(w, "#!/bin/sh\n# "+name)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	defer holdProgram(t.Context(), pathOf(ids["running"]))()
	for _, id := range ids {
		age(id)
	}
	defer holdProgram(t.Context(), pathOf(ids["starting"]))()

	for name, id := range ids {
		if _, err := os.Stat(pathOf(id)); errors.Is(err, os.ErrNotExist) != (name == "unused") {
			t.Errorf("the %s program: %v", name, err)
		}
	}
}

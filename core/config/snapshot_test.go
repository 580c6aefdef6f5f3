package config

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestSnapshot_IgnoresLaterChangesOfFiles(t *testing.T) {
	user := t.TempDir()
	t.Chdir(t.TempDir())
	put := func(path, text string) error { return os.WriteFile(path, []byte(text), 0o600) }
	if err := errors.Join(put("named.yaml", "a: named"), put("empty.yaml", "")); err != nil {
		t.Fatal(err)
	}

	sources := Sources{UserDir: user, Files: []string{"named.yaml", "empty.yaml"}}
	text, encodeErr := json.Marshal(sources.Snapshot())
	var snapshot Snapshot
	err := errors.Join(encodeErr, json.Unmarshal(text, &snapshot),
		os.Remove("named.yaml"), put("empty.yaml", "a: edited"), put(filepath.Join(user, "added.yaml"), "b: added"))
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())

	var a, b string
	keys := new(Keys)
	Var(keys, "a", "", Text, &a)
	Var(keys, "b", "", Text, &b)
	if _, err := Load(keys, sources.WithSnapshot(snapshot)); err != nil || a != "named" || b != "" {
		t.Errorf("got %q and %q, %v", a, b, err)
	}
}

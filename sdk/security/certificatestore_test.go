package security

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestKeptTemporary_SurvivesRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "private", "c.json")
	first, renewed, err := KeptTemporary(path)
	if err != nil || renewed != nil {
		t.Fatal(err, renewed)
	}
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st, err)
	}

	again, renewed, err := KeptTemporary(path)
	if err != nil || renewed != nil || again.Scheduler != first.Scheduler || again.CAFile != first.CAFile ||
		!again.RequireEncryption {
		t.Errorf("the next scheduler has other certificates: %v, %v", renewed, err)
	}

	for want, spoil := range map[string]func() error{
		"accessible by other users": func() error { return os.Chmod(path, 0o644) },
		"corrupt: unexpected EOF":   func() error { return os.WriteFile(path, []byte(`{"version": 1, "security": {`), 0o600) },
		"format version 2":          func() error { return os.WriteFile(path, []byte(`{"version": 2}`), 0o600) },
		"file is corrupt: missing ": func() error { return os.WriteFile(path, []byte(`{"version": 1}`), 0o600) },
	} {
		if err := spoil(); err != nil {
			t.Fatal(err)
		}

		o, renewed, err := KeptTemporary(path)
		if err != nil || o.Scheduler == first.Scheduler || renewed == nil || !strings.Contains(renewed.Error(), want) {
			t.Errorf("%s: %v, %v", want, renewed, err)
		}
		if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("%s: the new file: %v, %v", want, st, err)
		}
	}

	if err := first.checkStored(time.Now().Add(temporaryLifetime - renewBefore + time.Minute)); err == nil ||
		!strings.Contains(err.Error(), "expire at") {
		t.Errorf("certificates that are about to end: %v", err)
	}
}

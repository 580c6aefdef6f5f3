package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/core/scheduler"
)

func TestKeepIdentity_ReadsVersion1(t *testing.T) {
	sample, err := os.ReadFile("testdata/identity-v1.json")
	if err != nil {
		t.Fatal(err)
	}
	state := t.TempDir()
	if err := os.MkdirAll(filepath.Join(state, "schedulers", "tls:%2F%2F127.0.0.1:44501.journal"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(state, "schedulers", "@tls:%2F%2F127.0.0.1:0.cluster.json"), sample, 0o600); err != nil {
		t.Fatal(err)
	}

	o := LocalOptions{Scheduler: scheduler.Options{StateDirectory: state, Listen: []string{"tls://127.0.0.1:0"}}}
	if err := o.chooseIdentity(); err != nil {
		t.Fatal(err)
	}

	if o.Name != "0cee445b" || o.Scheduler.Listen[0] != "tls://127.0.0.1:44501" {
		t.Errorf("got the name %q and the address %q", o.Name, o.Scheduler.Listen[0])
	}
}

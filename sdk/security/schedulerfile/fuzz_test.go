package schedulerfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gdask/gdask/sdk/comm"
)

func FuzzRead(f *testing.F) {
	f.Add(`{"address": "tcp://127.0.0.1:8786", "id": "x", "security": {}}`)
	f.Add(`{"address": "[::1]:1"`)

	f.Fuzz(func(t *testing.T, text string) {
		path := filepath.Join(t.TempDir(), "scheduler.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		if file, err := Read(path); err == nil {
			if again, err := comm.ReadAddress(file.Address); err != nil || again != file.Address {
				t.Errorf("address %q is not canonical: %q, %v", file.Address, again, err)
			}
		}
	})
}

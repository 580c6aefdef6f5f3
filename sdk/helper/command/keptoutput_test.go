//go:build unix

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeepOutput_LeavesEmptyFileWithSameMode(t *testing.T) {
	for _, name := range []string{"log", strings.Repeat("x", 255)} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte("first"), 0o600); err != nil {
			t.Fatal(err)
		}

		for range 2 { // a crash can repeat the call
			if err := KeepOutput(path, 1); err != nil {
				t.Fatal(err)
			}
		}

		if kept, err := os.ReadFile(KeptOutputPath(path, 1)); string(kept) != "first" {
			t.Errorf("kept %q, %v", kept, err)
		}
		if info, err := os.Stat(path); err != nil || info.Size() != 0 || info.Mode().Perm() != 0o600 {
			t.Errorf("got %v, %v", info, err)
		}
	}
}

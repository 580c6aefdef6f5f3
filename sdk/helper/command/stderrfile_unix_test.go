//go:build unix

package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRun_DoesNotFollowReplacedStderr(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "private"), []byte("password\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	var runner Runner
	defer runner.Close()

	spec := Spec{Args: []string{"/bin/sh", "-c", "ln -sf private err; exit 1"}, Dir: dir, Stderr: "err"}
	err := runner.Run(t.Context(), &Command{Spec: spec, Environment: os.Environ(), Out: io.Discard, Err: io.Discard})
	if err == nil || strings.Contains(err.Error(), "password") {
		t.Errorf("got %v", err)
	}
}

//go:build unix

package lifeline

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

func TestStartCleanup_SurvivesSIGTERM(t *testing.T) {
	dir := t.TempDir()
	run, err := StartCleanup("test", `kill -s TERM $$; rmdir "$1"`, nil, dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Errorf("the script ran early: %v", err)
	}

	run()
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the script did not finish: %v", err)
	}
}

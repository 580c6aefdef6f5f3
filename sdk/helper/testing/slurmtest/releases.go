//go:build unix

package slurmtest

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

//go:embed squeue.sh
var newSqueue string

// EachRelease runs test twice: with the installed Slurm, and with an squeue wrapper that
// reports job exits in the format of Slurm 23.02 and later. This covers both formats
// regardless of the installed version.
func EachRelease(t *testing.T, test func(t *testing.T)) {
	t.Helper()

	t.Run("installed", test)

	t.Run("since 23.02", func(t *testing.T) {
		if squeue, err := exec.LookPath("squeue"); err == nil { // otherwise Start skips the test
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "squeue"), []byte(newSqueue), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Setenv("REAL_SQUEUE", squeue)
			t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
		}
		test(t)
	})
}

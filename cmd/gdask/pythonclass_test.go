//go:build unix && python

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func TestSubmit_UsesEditedPythonClass(t *testing.T) {
	u := newClassUser(t)
	background := newBackgroundUser(t) // its cleanup waits for the cluster's process to exit
	env := slices.Concat(u.env, u.pythonEnv(), []string{"HOME=" + background.home, "GDASK_PYTHON=" + os.Getenv("GDASK_PYTHON")})
	submit := func(dir string, flags ...string) {
		spawnChanged(t, func(cmd *exec.Cmd) {
			cmd.Dir = dir
			cmd.Env = append(cmd.Env, env...)
		}, slices.Concat([]string{"submit", "background", "--wait"}, flags, []string{"--", "true"})...).result(t).want(t, exitOK)
	}
	submit(t.TempDir()) // the cluster's own directory does not have the class

	const source = "import gdask\nclass Mine(gdask.WorkerClass):\n    def setup(self): open(%q, 'a').write('%s ')\n"
	dir := t.TempDir()
	for _, version := range []string{"first", "second"} {
		if err := os.WriteFile(filepath.Join(dir, "mine.py"), fmt.Appendf(nil, source, u.marker, version), 0o600); err != nil {
			t.Fatal(err)
		}
		submit(dir, "--worker-class=mine.Mine")
		submit(dir, "--worker-class=mine.Mine")
	}

	if got, err := os.ReadFile(u.marker); err != nil || string(got) != "first second " {
		t.Errorf("workers were set up by %q (%v), want one by each version", got, err)
	}
}

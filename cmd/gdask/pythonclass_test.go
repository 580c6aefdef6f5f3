//go:build unix && python

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/testdirs"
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

func TestPythonClass_IsFoundNextToItsFile(t *testing.T) {
	const source = "import gdask\nclass Mine(gdask.WorkerClass):\n    def setup(self): open(%q, 'a').write('%s ')\n"
	p := newProject(t, "{worker-class: mine.Mine, cluster: {n-workers: 1, runtimes: [python]}}")
	production := writeIn(t, p.dir, "mine.py", fmt.Sprintf(source, p.marker, "production"))
	copied := writeIn(t, testdirs.Resolved(t), "mine.py", fmt.Sprintf(source, p.marker, "production"))
	draft := writeIn(t, testdirs.Resolved(t), "mine.py", fmt.Sprintf(source, p.marker, "draft"))

	for _, c := range []struct {
		directory, used string
		warns           bool
	}{
		{t.TempDir(), production, false},
		{filepath.Dir(copied), copied, false},
		{filepath.Dir(draft), draft, true},
	} {
		cluster := spawnChanged(t, func(cmd *exec.Cmd) {
			cmd.Dir = c.directory
			cmd.Env = slices.Concat(cmd.Env, p.env, p.pythonEnv(), []string{"GDASK_PYTHON=" + os.Getenv("GDASK_PYTHON")})
		}, p.flags...)
		cluster.out.await(t, "Interrupt", cluster.done)
		cluster.signal(t, os.Interrupt)

		r := cluster.result(t)
		r.want(t, exitOK, "Python class mine.Mine in "+c.used)
		if namesBoth := strings.Contains(r.err, production) && strings.Contains(r.err, c.used); namesBoth != c.warns {
			t.Errorf("with %s, it printed: %s", c.used, r.err)
		}
	}

	if got, err := os.ReadFile(p.marker); err != nil || string(got) != "production production draft " {
		t.Errorf("workers were set up by %q (%v)", got, err)
	}
}

func TestPythonClass_ErrorIsQuotedExactly(t *testing.T) {
	const message = "CUDA error: initialization error; worker: context deadline exceeded"
	dir := t.TempDir()
	class := fmt.Sprintf("import gdask\nclass Model(gdask.WorkerClass):\n    def setup(self):\n        raise RuntimeError(%q)\n", message)
	if err := os.WriteFile(filepath.Join(dir, "model.py"), []byte(class), 0o600); err != nil {
		t.Fatal(err)
	}

	r := spawnChanged(t, func(cmd *exec.Cmd) {
		cmd.Dir = dir
		cmd.Env = slices.Concat(cmd.Env, newClassUser(t).pythonEnv(), []string{"GDASK_PYTHON=" + os.Getenv("GDASK_PYTHON")})
	}, "--worker-class=model.Model", "--n-workers=1", "--port=0", "--dashboard-address=none").result(t)
	r.want(t, exitFailed, "Error: worker 0 failed to start: worker class model.Model: setup failed: RuntimeError: "+message+"\n")
}

//go:build compatible

package compatibility_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The released worker and program stay, and only the scheduler is replaced.
func TestUpgrade_RunningSession(t *testing.T) {
	forReleases(t, firstWithPackage, func(t *testing.T, commit string) {
		old := releasedTree(t, commit)
		released := listingBinary(t, old)
		current := listingBinary(t, candidate(t))
		env := privateEnv(t)
		signal := filepath.Join(t.TempDir(), "upgraded")
		args := []string{"scheduler", "--port=" + freePort(t), "--dashboard-address=none"}

		scheduler := start(t, env, released, args...)
		address := scheduler.says(t, "Scheduler at:")
		startWorker(t, env, released, address, "--worker-class=python", "--nthreads=2")
		program := start(t, with(env, pythonPath(old)), python(t), absolute(t, "testdata/upgrade.py"), address, signal)
		program.says(t, "ready:")

		scheduler.interrupt()
		start(t, env, current, args...).says(t, "Scheduler at:")
		writeFile(t, signal, "")
		program.says(t, "checked:")
	})
}

// TestReleasedJournal continues the journal that a release wrote. With -released, it records that journal.
func TestReleasedJournal(t *testing.T) {
	if *released != "" {
		recordJournal(t, *released)
		return
	}

	forReleases(t, firstWithJournal, func(t *testing.T, commit string) {
		gdask := listingBinary(t, candidate(t))
		env := privateEnv(t)
		state := t.TempDir()
		port := freePort(t)
		copyDirectory(t, filepath.Join("testdata", commit, "journal"), journalPath(state, "tcp://127.0.0.1:"+port))

		scheduler := start(t, env, gdask, "scheduler", "--port="+port, "--dashboard-address=none", "--state-directory="+state)
		address := scheduler.says(t, "Scheduler at:")
		startWorker(t, env, gdask, address, "--worker-class=python", "--resources=later=1")
		runPython(t, env, candidate(t), "check_state", address)
	})
}

func recordJournal(t *testing.T, commit string) {
	t.Helper()
	old := releasedTree(t, commit)
	env := privateEnv(t)
	state := t.TempDir()

	scheduler := start(t, env, listingBinary(t, old),
		"scheduler", "--port=0", "--dashboard-address=none", "--state-directory="+state)
	address := scheduler.says(t, "Scheduler at:")
	runPython(t, env, old, "store_state", address)
	scheduler.interrupt()

	sample := filepath.Join("testdata", commit, "journal")
	removeAll(t, sample)
	copyDirectory(t, journalPath(state, address), sample)
	removeAll(t, filepath.Join(sample, "lock"))
	removeAll(t, filepath.Join(sample, "reserve"))
}

func journalPath(stateDirectory, address string) string {
	return filepath.Join(stateDirectory, "schedulers", url.PathEscape(address)+".journal")
}

// Batches expire and name their host, so the release writes them during the test.
func TestUpgrade_BackgroundCluster(t *testing.T) {
	forReleases(t, firstWithJournal, func(t *testing.T, commit string) {
		released := listingBinary(t, releasedTree(t, commit))
		current := listingBinary(t, candidate(t))
		env := privateEnv(t)
		dir := t.TempDir()
		port := freePort(t)
		address := "tcp://127.0.0.1:" + port // by name, stop could find the user's own cluster
		writeFile(t, filepath.Join(dir, "cluster.yaml"),
			"cluster: {n-workers: 1, threads-per-worker: 3, scheduler-port: "+port+"}\n")
		writeFile(t, filepath.Join(dir, "1"), "one\n")
		defer func() { _, _ = tryRun(t.Context(), dir, env, current, "stop", address) }() // it may not be running

		run(t, dir, env, released, "--config=cluster.yaml", "submit", "background", "--name=files", "--array=1-2", "--", "cat", "{}")
		if _, err := tryRun(t.Context(), dir, env, released, "wait", "background", "files"); err == nil {
			t.Fatal("the batch succeeded without its second file")
		}
		run(t, dir, env, released, "stop", address)

		// The first command would fail if it ran again.
		if err := os.Rename(filepath.Join(dir, "1"), filepath.Join(dir, "2")); err != nil {
			t.Fatal(err)
		}
		run(t, dir, env, current, "retry", "background", "files")
		run(t, dir, env, current, "wait", "background", "files")

		if out := run(t, dir, env, current, "output", "background", "files"); strings.Count(string(out), "one\n") != 2 {
			t.Errorf("the output of both commands is %q", out)
		}
		var status struct{ Threads int }
		read(t, run(t, dir, env, current, "status", address, "--json"), &status)
		if status.Threads != 3 {
			t.Errorf("the cluster has %d threads, but was launched with 3", status.Threads)
		}
	})
}

func TestUpgrade_InstalledPlugin(t *testing.T) {
	forReleases(t, firstWithPackage, func(t *testing.T, commit string) {
		old := releasedTree(t, commit)
		current := listingBinary(t, candidate(t))
		env := privateEnv(t)
		run(t, "", env, listingBinary(t, old), "plugin", "install", userBinary(t, old, commit, "gdask-plugin-worker-mycustom"))

		run(t, "", env, current, "plugin", "verify", "mycustom")
		runProgram(t, env, old, startCluster(t, env, current, "--n-workers=1", "--worker-class=mycustom"))
	})
}

//go:build compatible

package compatibility_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var recordedCommit = flag.String("record", "", "`commit` whose missing fixtures TestRecord writes")

// TestRecord checks that the baseline has all its fixtures. With -record, it builds that commit instead, and adds the
// files that it stores to those that exist.
func TestRecord(t *testing.T) {
	commit := cmp.Or(*recordedCommit, baselineCommit(t))

	for name, record := range map[string]func(t *testing.T, tree, fixture string){
		"journal":      recordJournal,
		"background":   recordBatches,
		"plugins.lock": recordLockFile,
		"results":      recordResults,
	} {
		fixture := filepath.Join(fixtures, commit, name)
		if _, err := os.Stat(fixture); err == nil {
			continue
		}
		if *recordedCommit == "" {
			t.Fatalf("%s is missing; run make compatible-fixtures", fixture)
		}

		t.Run(name, func(t *testing.T) {
			t.Parallel()
			record(t, commitTree(t, commit), fixture)
		})
	}
}

// saveFiles copies a directory, without the files that only a running process needs.
func saveFiles(t *testing.T, dir, fixture string) {
	t.Helper()
	for _, file := range listFiles(t, dir) {
		if !slices.Contains([]string{"lock", "reserve", "cluster.lock", "cluster.log", "cluster.json"}, filepath.Base(file)) {
			copyFile(t, filepath.Join(dir, file), filepath.Join(fixture, file))
		}
	}
}

func recordJournal(t *testing.T, tree, fixture string) {
	env := journalEnv(t)
	state := t.TempDir()

	scheduler := start(t, env, command(t, tree), "scheduler", "--port=0", "--dashboard-address=none", "--state-directory="+state)
	address := scheduler.says(t, "Scheduler at:")
	runPython(t, env, tree, "store_state", address)
	scheduler.interrupt()

	saveFiles(t, journalPath(state, address), fixture)
}

// batchRows names each task of the recorded batch after the state in which it is left.
const batchRows = "state\ndone\nfailed\nrunning\n"

// recordingFile is in the home directory for as long as the tasks of startRows print "old". After that, they print "new".
const recordingFile = "rows.csv"

// startRows submits a batch, and waits until its tasks are in the states that batchRows names.
func startRows(t *testing.T, c *backgroundCluster) {
	t.Helper()

	config := filepath.Join(c.home, "cluster.yaml")
	rows := filepath.Join(c.home, recordingFile)
	started := filepath.Join(c.home, "started")
	writeFile(t, config, "cluster: {n-workers: 1, threads-per-worker: 3}\n")
	writeFile(t, rows, batchRows)

	script := fmt.Sprintf(`if ! test -e %s; then echo new $STATE; `+
		`elif test {state} = running; then touch %s; exec sleep 600; `+
		`else echo old $STATE; test {state} = done; fi`, rows, started)
	c.run(t, "--config="+config, "submit", "background", "--name=rows", "--csv="+rows, "--env=STATE={state}", "--shell", "--", script)

	eventually(t, nil, func() bool {
		_, err := os.Stat(started)
		out, _ := tryRun(t.Context(), "/", c.env, c.gdask, "output", "background", "rows") // the output decides
		return err == nil && strings.Count(string(out), "old ") == 2
	})
}

// signal sends a signal to the cluster's process. Unlike gdask stop, that does not cancel the running tasks.
func (c *backgroundCluster) signal(t *testing.T, signal os.Signal) {
	t.Helper()

	pid := c.started(t).Pid
	if pid <= 0 {
		t.Fatal("cluster.json has no process ID")
	}

	scheduler, err := os.FindProcess(pid)
	if err == nil {
		err = scheduler.Signal(signal)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// recordBatches terminates a background cluster during a batch. A finished batch would expire after a week.
func recordBatches(t *testing.T, tree, fixture string) {
	c := newBackgroundCluster(t, command(t, tree))
	startRows(t, c)

	c.signal(t, syscall.SIGTERM)
	eventually(t, nil, func() bool { return len(glob(t, c.directory(), "*/batches/journal/*.open")) == 0 })

	// Batches do not need the scheduler's own state, which has its credentials.
	for _, state := range glob(t, c.directory(), "*/state") {
		removeAll(t, state)
	}
	saveFiles(t, c.directory(), fixture)
}

// recordLockFile installs the baseline's plugin, whose version TestStored_LockFile expects.
func recordLockFile(t *testing.T, tree, fixture string) {
	project := newHome(t)
	plugin := generatedPlugin(t, baselineTree(t), "worker")
	copyFile(t, plugin, filepath.Join(project, filepath.Base(plugin)))
	writeFile(t, filepath.Join(project, "gdask.yaml"), "{}\n")

	run(t, project, privateEnv(t), command(t, tree), "--config=gdask.yaml", "plugin", "install", "./"+filepath.Base(plugin))
	copyFile(t, filepath.Join(project, "plugins.lock"), fixture)
}

// recordResults keeps what the cache example stores of Go and Python tasks.
func recordResults(t *testing.T, tree, fixture string) {
	cache := t.TempDir()
	plugin := build(t, tree, "cache", "./examples/worker-cache")
	env := journalEnv(t, classConfig(t, "cache", plugin, fmt.Sprintf("config: {directory: %q, prefixes: [square, pow]}", cache)))
	address := startCluster(t, env, command(t, tree), "--n-workers=1")

	runProgram(t, env, tree, address)
	runPython(t, env, tree, "cache_result", address)
	saveFiles(t, filepath.Join(cache, "results"), fixture)
}

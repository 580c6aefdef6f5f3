//go:build compatible

package compatibility_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/worker"
)

// fixtures has a directory for each release, with the files that TestRecord made it write. They must never be
// recorded again by a later build.
const fixtures = "testdata/stored"

// forFixtures runs a parallel subtest for each release that has stored the named file or directory.
func forFixtures(t *testing.T, name string, test func(t *testing.T, fixture string)) {
	t.Helper()
	t.Parallel()

	paths := glob(t, fixtures, "*/"+name)
	if !slices.Contains(paths, filepath.Join(fixtures, baselineCommit(t), name)) {
		t.Fatalf("the baseline has no %s in %s; run make compatible-fixtures", name, fixtures)
	}

	for _, path := range paths {
		t.Run(releaseOf(path), func(t *testing.T) {
			t.Parallel()
			test(t, path)
		})
	}
}

func releaseOf(fixture string) string { return filepath.Base(filepath.Dir(fixture)) }

// journalEnv selects the version of Python that pickled the journals' tasks, since they run on no other.
func journalEnv(t *testing.T, more ...string) []string {
	t.Helper()
	return with(privateEnv(t, more...), "GDASK_PYTHON="+interpreter(t, "JOURNAL_PYTHON"))
}

func journalPath(stateDirectory, name string) string {
	return filepath.Join(stateDirectory, "schedulers", url.PathEscape(name)+".journal")
}

// checkJournal starts a scheduler on a state directory, and checks what store_state in programs.py has left there.
func checkJournal(t *testing.T, env []string, stateDirectory, port string, checks ...string) {
	t.Helper()
	gdask := command(t, thisTree(t))

	scheduler := start(t, env, gdask, "scheduler", "--port="+port, "--dashboard-address=none", "--state-directory="+stateDirectory)
	address := scheduler.says(t, "Scheduler at:")
	startWorker(t, with(env, pythonPath(thisTree(t))), gdask, address, "--worker-class=python", "--resources=later=1")
	runPython(t, env, thisTree(t), append([]string{"check_state", address}, checks...)...)
}

// withoutCurrentTask lists the releases whose journals have no task that calls gdask.current_task.
var withoutCurrentTask = []string{"ddfad2f9", "e8ed144b", "ff49727d", "8b387ab8", "750e7964"}

func TestStored_Journal(t *testing.T) {
	forFixtures(t, "journal", func(t *testing.T, fixture string) {
		state := t.TempDir()
		port := freePort(t)
		copyDirectory(t, fixture, journalPath(state, "tcp://127.0.0.1:"+port))

		var checks []string
		if !slices.Contains(withoutCurrentTask, releaseOf(fixture)) {
			checks = append(checks, "current_task")
		}
		checkJournal(t, journalEnv(t), state, port, checks...)
	})
}

// The first release with a journal kept it in the cache directory.
func TestStored_JournalLeavesCache(t *testing.T) {
	t.Parallel()

	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}

	home := newHome(t)
	cache := filepath.Join(home, ".cache")
	env := journalEnv(t, "HOME="+home, "XDG_CACHE_HOME="+cache)
	port := freePort(t)
	copyDirectory(t, filepath.Join(fixtures, "ddfad2f9", "journal"), journalPath(filepath.Join(cache, "gdask"), host+"+tcp://127.0.0.1:"+port))

	scheduler := start(t, env, command(t, thisTree(t)), "scheduler", "--dashboard-address=none", "--port="+port)
	scheduler.says(t, "Scheduler at:")
	scheduler.interrupt()
	removeAll(t, cache)

	checkJournal(t, env, filepath.Join(home, ".local", "state", "gdask"), port)
}

// A backgroundCluster is a user's background cluster in a temporary home directory.
type backgroundCluster struct {
	gdask string
	home  string
	env   []string
}

func newBackgroundCluster(t *testing.T, gdask string) *backgroundCluster {
	t.Helper()
	home := newHome(t)

	// Batches store their environment, so it has nothing of this machine.
	c := &backgroundCluster{gdask: gdask, home: home, env: with(homeEnv(home), "PATH=/usr/bin:/bin")}
	t.Cleanup(func() { c.stop(t) })
	return c
}

// directory returns the directory that has a subdirectory for each host.
func (c *backgroundCluster) directory() string {
	return filepath.Join(c.home, ".local", "state", "gdask", "background")
}

// run runs gdask in the root directory, because a batch's tasks need the directory of its submission on every host.
func (c *backgroundCluster) run(t *testing.T, args ...string) string {
	t.Helper()
	return string(run(t, "/", c.env, c.gdask, args...))
}

// startupInfo is what a running background cluster writes about itself.
type startupInfo struct {
	Address string // by name, a command could find the user's own cluster
	Pid     int
}

// started returns the zero value if the cluster is not running.
func (c *backgroundCluster) started(t *testing.T) startupInfo {
	t.Helper()

	var started startupInfo
	for _, file := range glob(t, c.directory(), "*/cluster.json") {
		decodeJSON(t, []byte(readFile(t, file)), &started)
	}
	return started
}

func (c *backgroundCluster) stop(t *testing.T) {
	t.Helper()
	if address := c.started(t).Address; address != "" {
		// A test's context is cancelled before its cleanup.
		if _, err := tryRun(context.WithoutCancel(t.Context()), "/", c.env, c.gdask, "stop", address); err != nil {
			t.Log(err)
		}
	}
}

// recordedHome matches the paths that newHome returns.
var recordedHome = regexp.MustCompile(`/tmp/gdask-home-\w{8}`)

// restoreBackgroundCluster copies a fixture into a new home directory, as the state of a host that is gone.
func restoreBackgroundCluster(t *testing.T, fixture string) *backgroundCluster {
	t.Helper()
	c := newBackgroundCluster(t, command(t, thisTree(t)))

	for _, file := range listFiles(t, fixture) {
		content := readFile(t, filepath.Join(fixture, file))

		// Launch files have absolute paths. The new ones have the same length, so the encoding stays valid.
		if filepath.Base(file) == "launch" || filepath.Base(filepath.Dir(file)) == "requests" {
			content = recordedHome.ReplaceAllLiteralString(content, c.home)
		}
		writeFile(t, filepath.Join(c.directory(), file), content)
	}

	c.env = with(c.env, "GDASK_BACKGROUND_HOST="+filepath.Base(glob(t, fixture, "*")[0]))
	return c
}

// wantOutput checks the stdout of the fixture's batch, in the order of its rows.
func (c *backgroundCluster) wantOutput(t *testing.T, want ...string) {
	t.Helper()
	out := c.run(t, "output", "background", "rows")
	if got := regexp.MustCompile(`(old|new|changed) \w+`).FindAllString(out, -1); !slices.Equal(got, want) {
		t.Errorf("got the output %q, want %q:\n%s", got, want, out)
	}
}

// finishInterruptedTask restarts the cluster, and waits for the batch, which still has its failed task.
func (c *backgroundCluster) finishInterruptedTask(t *testing.T) {
	t.Helper()
	_, err := tryRun(t.Context(), "/", c.env, c.gdask, "wait", "background", "rows")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 6 {
		t.Fatalf("got %v, want the exit code for a failed task", err)
	}
}

// See recordBatches for what the fixture holds.
func TestStored_BatchContinues(t *testing.T) {
	forFixtures(t, "background", func(t *testing.T, fixture string) {
		c := restoreBackgroundCluster(t, fixture)
		c.wantOutput(t, "old done", "old failed")

		c.finishInterruptedTask(t)

		var status struct{ Threads int }
		decodeJSON(t, []byte(c.run(t, "status", c.started(t).Address, "--json")), &status)
		if status.Threads != 3 {
			t.Errorf("the cluster has %d threads, but was launched with 3", status.Threads)
		}

		c.run(t, "retry", "background", "rows")
		c.run(t, "wait", "background", "rows")
		c.wantOutput(t, "old done", "new failed", "new running")
	})
}

func TestStored_BatchChanges(t *testing.T) {
	forFixtures(t, "background", func(t *testing.T, fixture string) {
		c := restoreBackgroundCluster(t, fixture)

		c.finishInterruptedTask(t)

		args := []string{"retry", "background", "rows", "--wait"}
		if releaseOf(fixture) == "ddfad2f9" { // version 1 has no column names, so it needs the file again
			rows := filepath.Join(c.home, "rows.csv")
			writeFile(t, rows, batchRows)
			args = append(args, "--csv="+rows)
		}

		c.run(t, append(args, "--", "echo changed {state}$STATE")...)
		c.wantOutput(t, "old done", "changed failedfailed", "new running")
	})
}

// The baseline's workers imitated Slurm for a job script.
func TestStored_UnfinishedJobScriptNamesItsRetry(t *testing.T) {
	t.Parallel()

	c := newBackgroundCluster(t, command(t, baselineTree(t)))
	script := filepath.Join(c.home, "job.sh")
	writeFile(t, script, "#!/bin/sh\n#SBATCH --array=1-2 --output="+c.home+"/%a.out\n[ $SLURM_ARRAY_TASK_ID = 1 ] && echo old\n")
	if _, err := tryRun(t.Context(), "/", c.env, c.gdask, "submit", "background", "--name=fit", "--sbatch-header", "--wait", "--", script); err == nil {
		t.Fatal("the second element did not fail")
	}
	c.stop(t)

	c.gdask = command(t, thisTree(t))
	writeFile(t, script, "#!/bin/sh\n#SBATCH --array=1-2\necho new $SLURM_ARRAY_TASK_ID\n")
	_, err := tryRun(t.Context(), "/", c.env, c.gdask, "retry", "background", "fit")
	_, advice, _ := strings.Cut(fmt.Sprint(err), "gdask retry fit -- ")
	if advice == "" {
		t.Fatalf("got %v", err)
	}

	c.run(t, append([]string{"retry", "background", "fit", "--wait", "--"}, strings.Fields(advice)...)...)
	if got := readFile(t, c.home+"/1.out") + readFile(t, c.home+"/2.out"); got != "old\nnew 2\n" {
		t.Errorf("the logs have %q", got)
	}
}

func TestStored_LockFile(t *testing.T) {
	forFixtures(t, "plugins.lock", func(t *testing.T, fixture string) {
		plugin := generatedPlugin(t, baselineTree(t), "worker")
		project := t.TempDir()
		config := filepath.Join(project, "gdask.yaml")
		writeFile(t, config, "plugins: {strict: true}\n")
		env := privateEnv(t, "GDASK_CONFIG="+config, "GDASK_PLUGIN_PATH="+filepath.Dir(plugin))

		verify := func(lock string) error {
			writeFile(t, filepath.Join(project, "plugins.lock"), lock)
			_, err := tryRun(t.Context(), project, env, command(t, thisTree(t)), "plugin", "verify", "mine")
			return err
		}

		// The locked executable is too large to keep, so the baseline's takes its place.
		lock := strings.ReplaceAll(readFile(t, fixture), "linux/amd64", runtime.GOOS+"/"+runtime.GOARCH)
		checksum := regexp.MustCompile(`sha256:[0-9a-f]{64}`)
		matching := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(readFile(t, plugin))))
		if err := verify(checksum.ReplaceAllString(lock, matching)); err != nil {
			t.Error(err)
		}

		other := "sha256:" + strings.Repeat("0", 64)
		if err := verify(checksum.ReplaceAllString(lock, other)); err == nil || !strings.Contains(err.Error(), "does not match") {
			t.Errorf("got %v, want a checksum mismatch", err)
		}
	})
}

// The squares come from testdata/program, and 1024 from cache_result in programs.py.
func TestStored_Results(t *testing.T) {
	forFixtures(t, "results", func(t *testing.T, fixture string) {
		var got []int
		for _, file := range glob(t, fixture, "*") {
			var result worker.Result
			if err := result.UnmarshalBinary([]byte(readFile(t, file))); err != nil {
				t.Fatalf("%s: %v", file, err)
			}

			var value int
			if err := result.Value.(*worker.HostedValue).Decode(&value); err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			got = append(got, value)
		}

		slices.Sort(got)
		if want := []int{1, 4, 9, 16, 49, 1024}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

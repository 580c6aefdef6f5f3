//go:build compatible

package compatibility_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// Only the first release with batches could not change them, and stored version 1.
func TestUpgrade_ChangesReleasedBatch(t *testing.T) {
	t.Parallel()

	released := listingBinary(t, releasedTree(t, firstWithJournal))
	current := listingBinary(t, candidate(t))
	env := privateEnv(t)
	dir := t.TempDir()
	port := freePort(t)
	address := "tcp://127.0.0.1:" + port
	writeFile(t, filepath.Join(dir, "cluster.yaml"), "cluster: {scheduler-port: "+port+"}\n")
	writeFile(t, filepath.Join(dir, "rows.csv"), "n\n1\n2\n")
	defer func() { _, _ = tryRun(t.Context(), dir, env, current, "stop", address) }() // it may not be running

	fails := func(want, gdask string, args ...string) {
		t.Helper()
		out, err := tryRun(t.Context(), dir, env, gdask, args...)
		if err == nil || !strings.Contains(fmt.Sprint(string(out), err), want) {
			t.Fatalf("%q did not fail with %q: %s, %v", args, want, out, err)
		}
	}
	submit := func(script string) []string {
		return []string{
			"--config=cluster.yaml", "submit", "background", "--name=rows", "--csv=rows.csv", "--env=N={n}",
			"--wait", "--shell", "--", script,
		}
	}

	fails("1 failed", released, submit("test {n} = 1 && echo old")...)
	fails("earlier release", current, "delete", "background", "rows")
	fails("earlier release", current, "retry", "background", "rows", "--", "true")
	run(t, dir, env, released, "stop", address)

	const corrected = "echo {n}$N"
	fails("--csv", current, "retry", "background", "rows", "--", corrected)
	run(t, dir, env, current, "retry", "background", "rows", "--csv=rows.csv", "--wait", "--", corrected)

	writeFile(t, filepath.Join(dir, "rows.csv"), "n\n3\n2\n1\n")
	if out := run(t, dir, env, current, submit(corrected)...); !strings.Contains(string(out), "33\n22\nold\n") {
		t.Errorf("the output is %q", out)
	}

	run(t, dir, env, current, "stop", address)
	fails("newer release", released, "batches", "background")
}

func TestUpgrade_WarnsWhereJobScriptsDiffer(t *testing.T) {
	t.Parallel()

	current := listingBinary(t, candidate(t))
	for commit, ignoresScript := range map[string]bool{"8b387ab8": true, "750e7964": false} {
		released := listingBinary(t, releasedTree(t, commit))
		env := privateEnv(t)
		dir := t.TempDir()
		writeFile(t, filepath.Join(dir, "job.sh"), "#!/bin/sh\n#SBATCH -J x\ntrue || srun tool $SLURM_JOB_ID\n")
		writeFile(t, filepath.Join(dir, "signal.sh"), "#!/bin/sh\n#SBATCH --signal=USR1\n")

		// It returns the warnings too.
		submit := func(address, script string) string {
			out, _ := tryRun(t.Context(), dir, env, "/bin/sh", "-c", `"$0" submit "$1" --sbatch-header --wait -- "$2" 2>&1; echo "code $?"`,
				current, address, script)
			return string(out)
		}

		address := startCluster(t, env, released, "--n-workers=1")
		out := submit(address, "job.sh")
		if strings.Contains(out, "ignores the stored script") != ignoresScript || !strings.Contains(out, "SLURM_JOB_ID is not unique") ||
			!strings.HasSuffix(out, "code 0\n") {
			t.Errorf("a cluster of %s: %s", commit, out)
		}
		if out := submit(address, "signal.sh"); !strings.Contains(out, "does not support #SBATCH --signal") {
			t.Errorf("a cluster of %s: %s", commit, out)
		}

		address = startCluster(t, env, current, "scheduler")
		startWorker(t, env, released, address)
		if out := submit(address, "job.sh"); !strings.Contains(out, "may ignore the stored script") {
			t.Errorf("a worker of %s: %s", commit, out)
		}
	}
}

//go:build unix

package main

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// runInProject runs a Bash script in a new directory with sample files, and also returns the files that it leaves.
func runInProject(t *testing.T, env []string, script string) (result, map[string]string) {
	t.Helper()

	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a_R1", "a_R2", "b c_R1", "b c_R2"} {
		writeIn(t, dir, "in/"+name+".fq", "@"+name+"\nACGT\n+\nIIII\n")
	}
	writeIn(t, dir, "lib.sh", `mate() { if [[ $1 == *R1* ]]; then echo -e "$1\t${1/R1/R2}"; fi; }`+"\n")

	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
	cmd.Dir = dir
	cmd.Env = env
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}

	files := map[string]string{}
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		data, _ := os.ReadFile(filepath.Join(dir, name)) // a directory counts as empty
		files[name] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), string(out), stderr.String()}, files
}

func TestSubmit_MatchesGNUParallel(t *testing.T) {
	if testing.Short() {
		t.Skip("requires GNU parallel")
	}

	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	lines, err := os.ReadFile("testdata/parallel.txt")
	if err != nil {
		t.Fatal(err)
	}

	cluster := begin(t, environ(t), "--n-workers=1", "--threads-per-worker=2", "--dashboard-address=none", "--port=0")
	env := environ(t, commandEnv+"=1", "SELF="+self, "ADDRESS="+cluster.waitForOutput(t, "Scheduler at:"),
		"PARALLEL_SHELL=bash", "GORACE=atexit_sleep_ms=0")

	t.Run("lines", func(t *testing.T) {
		for i, line := range strings.Split(strings.TrimSpace(string(lines)), "\n") {
			if !strings.HasPrefix(line, "#") {
				t.Run(strconv.Itoa(i+1), func(t *testing.T) { compareWithParallel(t, env, line) })
			}
		}
	})

	cluster.close(t)
}

func compareWithParallel(t *testing.T, env []string, line string) {
	t.Parallel()

	const (
		parallel = `run() { parallel -k -j2 "$@"; }; shell() { run "$@"; }; `
		gdask    = `run() { "$SELF" submit "$ADDRESS" --wait "$@"; }; shell() { run --shell "$@"; }; lines=--each-line=-; `
	)

	if script, remedy, refused := strings.Cut(line, " #refused: "); refused {
		if got, _ := runInProject(t, env, gdask+script); got.code != exitUsage || got.out != "" || !strings.Contains(got.err, remedy) {
			t.Errorf("%s: got %+v, want a refusal with %q", script, got, remedy)
		}
		return
	}

	script, warning, warns := strings.Cut(line, " #warns: ")
	got, gotFiles := runInProject(t, env, gdask+script)
	if warns {
		if !strings.Contains(got.err, "warning: ") || !strings.Contains(got.err, warning) || !strings.Contains(got.err, "batch ") {
			t.Errorf("%s: got %+v, want it to run after a warning with %q", script, got, warning)
		}
		return
	}

	want, wantFiles := runInProject(t, env, parallel+script)
	if got.code != 0 || want.code != 0 || got.out != want.out || !maps.Equal(gotFiles, wantFiles) {
		t.Errorf("%s:\n   gdask: %+v %q\nparallel: %+v %q", script, got, gotFiles, want, wantFiles)
	}
}

func TestSubmit_ArrayScript(t *testing.T) {
	cluster := begin(t, environ(t), "--n-workers=1", "--dashboard-address=none", "--port=0")
	c := batchCluster{cluster.waitForOutput(t, "Scheduler at:")}

	dir := t.TempDir()
	script := writeIn(t, dir, "job.sh", "#!/bin/sh\n#SBATCH --mem=1G\necho ${#SLURM_ARRAY_JOB_ID}_$SLURM_ARRAY_TASK_ID "+
		"$SLURM_ARRAY_TASK_COUNT $SLURM_ARRAY_TASK_MIN-$SLURM_ARRAY_TASK_MAX:$SLURM_ARRAY_TASK_STEP\n")
	r := c.run(t, dir, "submit", "--array=4-8:3", "--wait", "--", script)
	r.wantOut(t, exitOK, "10_4 2 4-7:3\n10_7 2 4-7:3\n", "#SBATCH lines are ignored")

	cluster.close(t)
}

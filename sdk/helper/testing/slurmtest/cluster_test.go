//go:build unix

package slurmtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

func TestCluster_RunsJobsAndStops(t *testing.T) {
	var dir string
	t.Run("runs", func(t *testing.T) {
		c := Start(t, 2)
		dir = c.dir
		if out := c.Run("srun", "sh", "-c", "echo hello from $SLURMD_NODENAME"); !strings.Contains(out, "hello from node") {
			t.Errorf("a job has printed %q", out)
		}
	})

	if _, err := os.Stat(dir); err == nil {
		t.Errorf("%s is still there", dir)
	}
}

func TestCluster_LeavesNoSteps(t *testing.T) {
	var step int
	t.Run("runs", func(t *testing.T) {
		c := Start(t, 1)
		pipe := filepath.Join(t.TempDir(), "pipe")
		if err := syscall.Mkfifo(pipe, 0o600); err != nil {
			t.Fatal(err)
		}

		c.Run("sbatch", "--output=/dev/null", "--wrap", "echo $PPID >"+pipe+"; exec sleep 600")
		text, _ := os.ReadFile(pipe)
		step, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		if step <= 1 {
			t.Fatalf("the job's parent is %q", text)
		}
		if err := syscall.Kill(step, syscall.SIGSTOP); err != nil { // it now misses the cancellation
			t.Fatal(err)
		}
	})

	if _, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", step)); err == nil { // a zombie has none
		_ = syscall.Kill(step, syscall.SIGKILL)
		t.Errorf("slurmstepd %d is still running", step)
	}
}

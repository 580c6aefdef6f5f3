//go:build unix

package slurmtest

import (
	"os"
	"strings"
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

//go:build unix

package main

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

func TestBackgroundCluster_ExplainsDrainedPartition(t *testing.T) {
	slurm := slurmtest.Start(t, 1)
	u := newBackgroundUser(t)

	script, awaitStart := u.gated()
	u.run("submit", "--cluster=slurm", "--name=night", "--", "sh", "-c", script).want(t, exitOK)
	awaitStart()

	slurm.Run("scontrol", "update", "partitionname=main", "state=drain")
	slurm.Run("scancel", "--partition=main")
	waiting := u.start("wait", "night")
	waiting.err.await(t, "trying again within", waiting.done)

	writeIn(t, u.home, "open", "")
	slurm.Run("scontrol", "update", "partitionname=main", "state=up")
	waiting.result(t).want(t, exitOK, "sbatch: ", "1 done")
}

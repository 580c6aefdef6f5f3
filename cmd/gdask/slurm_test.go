//go:build unix

package main

import (
	"testing"

	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

func TestSlurm_ShowsPendingWorkers(t *testing.T) {
	slurmtest.Start(t, 1)
	file := write(t, "cluster.yaml", "cluster: {manager: slurm, n-workers: 3}\nplugins: {cluster: {slurm: {config: {partition: closed}}}}\n")
	r := begin(t, environ(t), "--config", file, "--dashboard-address=none")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "3, waiting for slurm to start them")
	command(t, environ(t), "status", address).want(t, exitOK, "3 queued (Slurm job ",
		"PartitionDown: the partition is unavailable; choose another partition")
	command(t, environ(t), "explain", address).want(t, exitOK, "3 queued (Slurm job ")
	r.close(t)
}

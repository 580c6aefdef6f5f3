//go:build unix

package main

import (
	"fmt"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
)

func TestSavedState_IsReportedAndManagedByCommands(t *testing.T) {
	flags := []string{"--state-directory=" + t.TempDir(), "--n-workers=0", "--no-dashboard"}
	r := begin(t, environ(t), flags...)
	address := r.waitForOutput(t, "Scheduler at:")
	client, err := gdask.NewClient(t.Context(), address, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	err = client.Admin().UploadFile(t.Context(), write(t, "rates.csv", "1"))
	_ = client.Close()
	if err != nil {
		t.Fatal(err)
	}
	r.close(t)

	r = begin(t, environ(t), flags...)
	r.waitForOutput(t, "Scheduler at:")
	r.err.await(t, "ago: 1 uploaded file", r.done)
	command(t, environ(t), "status", address, "--check").want(t, exitOK, "Warnings:", "rates.csv")
	command(t, environ(t), "uploads", address, "--json").want(t, exitOK, `"file": "rates.csv"`, `"state": "disabled"`)
	command(t, environ(t), "uploads", "remove", address).want(t, exitUsage, "--disabled")
	command(t, environ(t), "uploads", "enable", address, "rates.csv").want(t, exitOK, "active")
	r.close(t)

	r = begin(t, environ(t), append(flags, "--start-empty")...)
	r.waitForOutput(t, "Scheduler at:")
	command(t, environ(t), "uploads", address).want(t, exitOK, "no uploaded files")
	r.close(t)

	command(t, environ(t), "--start-empty", "--no-dashboard").want(t, exitFailed, "there is no journal")
}

func TestSavedState_SignalWarnsOfRemainingJobs(t *testing.T) {
	slurmtest.Start(t, 1)
	file := write(t, "cluster.yaml", fmt.Sprintf(`
scheduler: {state-directory: %q}
cluster: {manager: slurm, n-workers: 1}
plugins: {cluster: {slurm: {config: {partition: closed}}}}
`, t.TempDir()))
	r := begin(t, environ(t), "--config", file, "--no-dashboard")
	r.waitForOutput(t, "waiting for slurm")

	r.close(t)
	r.err.await(t, "1 job on slurm, because scheduler.state-directory", r.done)
}

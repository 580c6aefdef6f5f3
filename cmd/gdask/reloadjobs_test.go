//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/kubernetestest"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
)

const smallJobs = "cluster: {n-workers: 2, threads-per-worker: 1, memory-limit: 1GiB}\n"

func TestReload_OnEachManager(t *testing.T) {
	if testing.Short() {
		t.Skip("starts SSH hosts, Slurm and Kubernetes")
	}

	for manager, start := range map[string]func(*testing.T) map[string]any{
		"ssh": func(t *testing.T) map[string]any {
			hosts := sshtest.Start(t, 2)
			return map[string]any{"hosts": hosts.Names, "connect-options": hosts.Options}
		},
		"slurm": func(t *testing.T) map[string]any {
			slurmtest.Start(t, 2)
			return map[string]any{}
		},
		"kubernetes": func(t *testing.T) map[string]any {
			installCommand(t)
			kubernetestest.Start(t, 2)
			return map[string]any{"image": kubernetestest.Image}
		},
	} {
		t.Run(manager, func(t *testing.T) {
			config, _ := json.Marshal(start(t))
			jobs := smallJobs + fmt.Sprintf("plugins: {cluster: {%s: {config: %s}}}\n", manager, config)
			r := startReloadable(t, jobs+labelClass("a"), "--cluster="+manager)

			client := r.connect()
			r.check(client.WaitForWorkers(t.Context(), 2))
			values, err := gdask.Scatter(t.Context(), client, []int{1, 2}, gdask.ScatterOptions{})
			r.check(err)

			r.edit(jobs + labelClass("b"))
			r.install("worker", "2.0.0")
			r.run("reload").want(t, exitOK)
			r.wantRunning("worker 2.0.0 b", "worker 2.0.0 b")

			// The old worker is gone before the new one fails, so its successor must get the old executable.
			r.install("worker", brokenVersion)
			r.run("reload", "--no-surge").want(t, exitFailed, "keeps its previous configuration", "no license")
			r.check(client.WaitForWorkers(t.Context(), 2))
			r.wantRunning("worker 2.0.0 b", "worker 2.0.0 b")
			r.wantWorkers("0:1 1:1")

			if got, err := gdask.Gather(t.Context(), values); !slices.Equal(got, []int{1, 2}) {
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
}

func TestReload_KnowsAdoptedJobs(t *testing.T) {
	slurmtest.Start(t, 2)
	args := []string{"--cluster=slurm", "--state-directory", t.TempDir()}
	r := startReloadable(t, smallJobs+labelClass("a"), args...)
	r.run("scale", "2", "--wait").want(t, exitOK)

	restart := func() {
		r.cluster.signal(t, os.Interrupt)
		r.cluster.expectExit(t, exitOK)
		r.cluster = r.start("", append(args, "--config", r.file)...)
		r.cluster.out.await(t, "Scheduler at:", r.cluster.done)
		r.stopAtCleanup()
	}

	restart()
	r.run("reload").want(t, exitOK, "Nothing to replace")

	r.edit(smallJobs + labelClass("b"))
	restart()
	r.run("reload").want(t, exitOK, "replace 2 workers")
	r.wantRunning("worker 1.0.0 b", "worker 1.0.0 b")
}

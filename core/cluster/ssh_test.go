//go:build unix

package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/sshtest"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/scaling"
)

// onHosts returns options for a cluster whose workers run on the test hosts.
func onHosts(hosts *sshtest.Hosts, workers int) LocalOptions {
	config := map[string]any{"hosts": hosts.Names, "connect-options": hosts.Options}
	return LocalOptions{
		Manager:   "ssh",
		Workers:   workers,
		Threads:   1,
		Scheduler: scheduler.Options{DashboardAddress: ":0"},
		Plugins:   plugins.Settings{Managers: map[string]plugins.ManagerSettings{"ssh": {ClassSettings: plugins.ClassSettings{Config: config}}}},
	}
}

// awaitNoProcesses waits until no processes are left on the hosts.
func awaitNoProcesses(ctx context.Context, t *testing.T, hosts *sshtest.Hosts) {
	t.Helper()

	for i := range hosts.Names {
		for left := hosts.Processes(i); len(left) > 0; left = hosts.Processes(i) {
			if wait.Sleep(ctx, 20*time.Millisecond) != nil {
				t.Fatalf("on host %d there are still\n%s", i, strings.Join(left, "\n"))
			}
		}
	}
}

func TestSSH_StartsWorkers(t *testing.T) {
	withMain(t)
	hosts := sshtest.Start(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
	defer cancel()

	printed := new(testoutput.Buffer)
	o := onHosts(hosts, 3)
	o.Plugins.Output = printed
	o.Logger = hclog.New(&hclog.LoggerOptions{Output: printed})

	c, err := Local(ctx, withProfile(o))
	if err != nil {
		t.Fatalf("%v; printed:\n%s", err, printed)
	}
	defer func() { _ = c.Close() }()

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	var used []string
	for _, w := range c.Workers() {
		used = append(used, w.Host)
	}

	slices.Sort(used)
	if !slices.Equal(used, slices.Sorted(slices.Values(hosts.Names))) {
		t.Errorf("the workers are on %q", used)
	}

	testResultsOnHosts(ctx, t, c, client)
	lost := slices.Index(hosts.Names, c.Workers()[0].Host)
	hosts.StopHost(lost)

	awaitPool(ctx, t, c, "another worker", func(p scaling.Pool) bool {
		return len(p.Workers) == 3 && !slices.ContainsFunc(p.Workers,
			func(w scaling.Worker) bool { return w.Host == hosts.Names[lost] || w.State != scaling.Running })
	})
	if _, err := inJob.Submit(client, "hello from a host").Result(ctx); err != nil {
		t.Error(err)
	}

	for !strings.Contains(printed.String(), ": hello from a host\n") { // output and results use different connections
		if wait.Sleep(ctx, 20*time.Millisecond) != nil {
			t.Fatalf("printed:\n%s", printed)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	awaitNoProcesses(ctx, t, hosts)
}

// testResultsOnHosts scales a cluster down and back up, and checks that no result is lost.
func testResultsOnHosts(ctx context.Context, t *testing.T, c *LocalCluster, client *gdask.Client) {
	t.Helper()

	var results []*gdask.Future[string]
	for i := range 30 {
		results = append(results, stamp.Submit(client, i))
	}

	before, err := gdask.Gather(ctx, results)
	if err != nil {
		t.Fatal(err)
	}

	for _, n := range []int{1, 3} {
		if err := c.Scale(n); err != nil {
			t.Fatal(err)
		}
		if err := c.Settled(ctx); err != nil || len(c.Workers()) != n {
			t.Fatalf("%d workers, %v", len(c.Workers()), err)
		}
	}

	if after, err := gdask.Gather(ctx, results); err != nil || !slices.Equal(before, after) {
		t.Errorf("results have changed: %v\n%q\n%q", err, before, after)
	}
}

func TestSSH_KilledProgramLeaksNothing(t *testing.T) {
	hosts := sshtest.Start(t, 2)
	killProgram(t, onHosts(hosts, 2))
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.WaitTimeout())
	defer cancel()
	awaitNoProcesses(ctx, t, hosts)
}

func TestSSH_NoReachableHost(t *testing.T) {
	withMain(t)
	o := onHosts(&sshtest.Hosts{Names: []string{"host.invalid"}}, 1)
	o.Logger = hclog.NewNullLogger()
	_, err := Local(t.Context(), o)
	if err == nil || !strings.Contains(err.Error(), "Could not resolve hostname host.invalid") {
		t.Errorf("got %v", err)
	}
}

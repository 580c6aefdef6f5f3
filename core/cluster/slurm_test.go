//go:build unix

package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/scaling"
)

// startSlurm starts a cluster whose workers are Slurm jobs.
func startSlurm(ctx context.Context, t *testing.T, o LocalOptions, config map[string]any) (*LocalCluster, *gdask.Client) {
	t.Helper()

	withMain(t)
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // the manager copies this program there
	printed := new(testoutput.Buffer)
	o.Manager = "slurm"
	o.Threads = 1
	o.MemoryLimit = "500MiB"
	o.Logger = hclog.New(&hclog.LoggerOptions{Output: printed, Level: hclog.Info})
	o.Plugins.Managers = map[string]plugins.ManagerSettings{"slurm": {ClassSettings: plugins.ClassSettings{Config: config}}}

	c, err := Local(ctx, withProfile(o))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Close() // passing tests check the error themselves
		if t.Failed() {
			t.Logf("printed:\n%s", printed)
		}
	})

	client, err := gdask.NewClient(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return c, client
}

func TestSlurm_StartsAndStopsWorkers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
	defer cancel()
	slurm := slurmtest.Start(t, 3)
	c, client := startSlurm(ctx, t, LocalOptions{Workers: 3}, map[string]any{})
	if err := c.WaitForWorkers(ctx, 3); err != nil {
		t.Fatal(err)
	}
	haveChanged := computeStamps(ctx, t, client)
	if err := c.Scale(1); err != nil {
		t.Fatal(err)
	}
	if err := c.Settled(ctx); err != nil || haveChanged() {
		t.Errorf("the results of workers that were not needed any more are lost: %v", err)
	}

	slurm.Freeze() // the workers keep running without the controller
	if err := c.Scale(3); err != nil {
		t.Fatal(err)
	}
	if _, err := stamp.Submit(client, 31).Result(ctx); err != nil {
		t.Error(err)
	}
	slurm.Thaw()
	if err := c.Settled(ctx); err != nil {
		t.Fatal(err)
	}
	if jobs := slurm.Run("squeue", "--noheader", "--array", "--states=running,pending"); strings.Count(jobs, "\n") != 3 {
		t.Errorf("there are 3 workers and the jobs\n%s", jobs)
	}

	for _, command := range []string{"scancel JOB", "scontrol update nodename=NODE state=down reason=test"} {
		victim := strings.Fields(slurm.Run("squeue", "--noheader", "--array", "--states=running", "--format=%i %N"))
		words := strings.Fields(strings.NewReplacer("JOB", victim[0], "NODE", victim[1]).Replace(command))
		before := fmt.Sprint(c.Workers())
		haveChanged := computeStamps(ctx, t, client)
		slurm.Run(words[0], words[1:]...)
		awaitPool(ctx, t, c, "another worker after "+command, func(scaling.Pool) bool {
			workers := c.Workers()
			return len(workers) == 3 && slices.ContainsFunc(workers, func(w scaling.Worker) bool {
				return !strings.Contains(before, w.Job+" ")
			})
		})
		if haveChanged() { // Slurm gives workers a grace period
			t.Errorf("%s: the worker has not handed its results to others", command)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if jobs := slurm.Run("squeue", "--noheader"); jobs != "" {
		t.Errorf("jobs are left:\n%s", jobs)
	}
}

// computeStamps runs tasks on all workers. haveChanged reports whether any result was
// recomputed since.
func computeStamps(ctx context.Context, t *testing.T, client *gdask.Client) (haveChanged func() bool) {
	t.Helper()

	var results []*gdask.Future[string]
	for i := range 30 {
		results = append(results, stamp.With(gdask.Options{Impure: true}).Submit(client, i))
	}

	gather := func() []string {
		values, err := gdask.Gather(ctx, results)
		if err != nil {
			t.Fatal(err)
		}
		return values
	}

	before := gather()
	return func() bool { return !slices.Equal(before, gather()) }
}

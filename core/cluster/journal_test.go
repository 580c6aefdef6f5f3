//go:build unix

package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster/pool"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/kubernetestest"
	"github.com/gdask/gdask/sdk/helper/testing/slurmtest"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/scaling"
	"github.com/gdask/gdask/sdk/worker"
)

// startJournaled starts a cluster that logs to the test if it fails.
func startJournaled(ctx context.Context, t *testing.T, o LocalOptions) *LocalCluster {
	t.Helper()

	printed := new(testoutput.Buffer)
	o.Logger = hclog.New(&hclog.LoggerOptions{Output: printed, Level: hclog.Info})
	o.Scheduler.DashboardAddress = "none"

	c, err := Local(ctx, withProfile(o))
	if err != nil {
		t.Fatalf("%v\n%s", err, printed)
	}
	t.Cleanup(func() {
		_ = c.Close() // passing tests check the error themselves
		if t.Failed() {
			t.Logf("printed:\n%s", printed)
		}
	})
	return c
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func jobsOf(c *LocalCluster) (jobs []string) {
	for _, w := range c.Workers() {
		jobs = append(jobs, w.Job+" "+w.Address)
	}
	return jobs
}

// testAdoption restarts a cluster whose jobs outlive it. living counts the backend's jobs.
func testAdoption(t *testing.T, o LocalOptions, living func() int) {
	t.Helper()

	withMain(t)
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(4*time.Minute))
	defer cancel()

	o.Workers = 1
	o.Threads = 1
	o.MemoryLimit = "500MiB"
	o.Scheduler.StateDirectory = t.TempDir()

	c := startJournaled(ctx, t, o)
	succeed(t, c.Scale(2))
	succeed(t, c.WaitForWorkers(ctx, 2))
	client, err := gdask.NewClient(ctx, c.SchedulerAddress(), gdask.ClientOptions{NotDefault: true})
	succeed(t, err)
	defer func() { _ = client.Close() }()

	jobs := jobsOf(c)
	haveChanged := computeStamps(ctx, t, client)
	succeed(t, c.Suspend())

	broken := o
	broken.Logger = hclog.NewNullLogger()
	broken.Scheduler.DashboardAddress = "none"
	broken.Pools = []PoolOptions{{Name: "other", Manager: "missing"}}
	if _, err := Local(ctx, broken); err == nil {
		t.Fatal("a cluster with an unknown manager started")
	}

	c = startJournaled(ctx, t, o)
	succeed(t, c.Settled(ctx))
	if got := jobsOf(c); !slices.Equal(got, jobs) || living() != 2 {
		t.Errorf("the jobs were %v and are %v; the backend has %d", jobs, got, living())
	}
	if haveChanged() {
		t.Error("results were recomputed")
	}
	succeed(t, client.Close())
	succeed(t, c.Suspend())

	o.Manager = localManagerName
	o.WorkerClass = worker.Threadpool
	o.Host = "127.0.0.1"
	c = startJournaled(ctx, t, o)
	awaitPool(ctx, t, c, "the end of the removed pool's jobs", func(scaling.Pool) bool { return living() == 0 })
	succeed(t, c.Close())
}

func TestJournal_AdoptsSlurmJobs(t *testing.T) {
	slurm := slurmtest.Start(t, 3)
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // the manager copies this program there
	testAdoption(t, LocalOptions{Manager: "slurm"}, func() int {
		return strings.Count(slurm.Run("squeue", "--noheader", "--array", "--states=running,pending"), "\n")
	})
}

func TestJournal_AdoptsKubernetesPods(t *testing.T) {
	kubernetes := kubernetestest.Start(t, 2)
	self, err := os.Executable()
	succeed(t, err)
	o := LocalOptions{Manager: "kubernetes", Plugins: plugins.Settings{Managers: map[string]plugins.ManagerSettings{
		"kubernetes": {ClassSettings: plugins.ClassSettings{Config: map[string]any{"image": kubernetestest.Image, "executable": self}}},
	}}}
	testAdoption(t, o, func() int { return strings.Count(kubernetes.Kubectl("get", "pods", "--output=name"), "\n") })
}

func TestJournal_KeepsNamePortAndSize(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testprofile.Scale(2*time.Minute))
	defer cancel()

	o := LocalOptions{WorkerClass: worker.Threadpool, Workers: 1, Threads: 1, MemoryLimit: "0", Host: "127.0.0.1"}
	o.Scheduler.StateDirectory = t.TempDir()

	describe := func(c *LocalCluster) string {
		p := c.Pools()[0]
		return fmt.Sprint(c.Name(), c.SchedulerAddress(), p.Target, p.Adaptive)
	}

	c := startJournaled(ctx, t, o)
	succeed(t, c.Scale(3))
	succeed(t, c.Adapt("", &scaling.Adaptive{Minimum: 3, Maximum: 4}))
	before := describe(c)
	succeed(t, c.Suspend())

	c = startJournaled(ctx, t, o)
	if describe(c) != before || len(c.Workers()) != 3 {
		t.Errorf("got %s with %d workers, want %s", describe(c), len(c.Workers()), before)
	}

	succeed(t, c.Close())
	if left, err := filepath.Glob(filepath.Join(o.Scheduler.StateDirectory, "*", "*.journal", "*")); err != nil || len(left) > 0 {
		t.Errorf("Close left %v, %v", left, err)
	}
}

func TestJournal_ChangedConfigTakesPrecedence(t *testing.T) {
	small := &scaling.Adaptive{Maximum: 4}
	large := &scaling.Adaptive{Maximum: 9}
	for name, c := range map[string]struct {
		before, saved record.PoolSize
		now           poolSettings
		want          record.PoolSize
	}{
		"unchanged":         {sizeOf(2, nil), sizeOf(5, large), poolSettings{PoolOptions: PoolOptions{Workers: 2}}, sizeOf(5, large)},
		"scaled manually":   {sizeOf(0, small), sizeOf(5, nil), poolSettings{PoolOptions: PoolOptions{Adapt: small}}, sizeOf(5, nil)},
		"another count":     {sizeOf(2, nil), sizeOf(5, large), poolSettings{PoolOptions: PoolOptions{Workers: 3}}, sizeOf(3, nil)},
		"other limits":      {sizeOf(0, small), sizeOf(4, small), poolSettings{PoolOptions: PoolOptions{Adapt: large}}, sizeOf(4, large)},
		"no longer adapts":  {sizeOf(2, small), sizeOf(4, small), poolSettings{PoolOptions: PoolOptions{Workers: 2}}, sizeOf(2, nil)},
		"a smaller machine": {sizeOf(2, nil), sizeOf(5, nil), poolSettings{PoolOptions: PoolOptions{Workers: 2}, maximum: 4}, sizeOf(2, nil)},
	} {
		c.now.previous = &savedPool{Pool: record.Pool{Configured: c.before, Size: c.saved}}
		if got := sizeOf(c.now.initialSize()); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// Adopted jobs would keep running the code from before the restart.
func TestTakeOver_OtherEnvironment(t *testing.T) {
	for environment, adopts := range map[string]bool{"before": true, "after": false, "": false} {
		old := savedPool{id: "old"}
		old.Manager = "slurm"
		old.Environment = "before"
		j := &poolJournal{previous: []savedPool{old}}

		s := &poolSettings{PoolOptions: PoolOptions{Manager: "slurm"}, poolIdentity: poolIdentity{environment: environment}}
		j.takeOver(s)
		if s.hasAdoptedJobs() != adopts {
			t.Errorf("with environment %q, adopted is %v", environment, !adopts)
		}
	}
}

func TestFirstEvent_KeepsHasRunUnlessEnvironmentChanged(t *testing.T) {
	for environment, want := range map[string]bool{"before": true, "after": false} {
		previous := &savedPool{Pool: record.Pool{Environment: "before", HasRun: true}}
		p := &workerPool{journal: &poolJournal{resumed: true}}
		p.currentSpec.Store(&poolSpec{poolSettings: poolSettings{previous: previous, poolIdentity: poolIdentity{environment: environment}}})
		if got := p.firstEvent(1).(pool.Restore).HasRun; got != want {
			t.Errorf("%s: got %v", environment, got)
		}
	}
}

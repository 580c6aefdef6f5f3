package cluster

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/machine"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/testing/testoutput"
	"github.com/gdask/gdask/sdk/security"
)

// The scheduler listens on loopback by default, regardless of the cluster manager.
func TestRemoteWorkers_Requirements(t *testing.T) {
	owner := security.Options{TokenFile: filepath.Join(t.TempDir(), "gdask", "token")}
	token, err := owner.ReadOrCreateToken()
	if err != nil {
		t.Fatal(err)
	}

	for address, want := range map[string]struct{ token, warning string }{
		"tcp://127.0.0.1:1": {"", "set the scheduler's host, for example to 0.0.0.0: manager=slurm scheduler=tcp://127.0.0.1:1"},
		"tcp://10.0.0.1:1":  {token, ""},
	} {
		c := twoPools(1, &fakeManager{})
		printed := new(testoutput.Buffer)
		c.log.Logger = hclog.New(&hclog.LoggerOptions{Output: printed})
		c.scheduler.(*fakeScheduler).address = address
		c.options.Security = owner

		_, describe, err := c.managerOf(t.Context(), &c.base.pools[1])
		if err != nil {
			t.Fatal(err)
		}

		jobs, err := describe(0)
		if err != nil {
			t.Fatal(err)
		}

		o, err := parseJobOptions(jobs.Env[jobOptionsEnv])
		if err != nil || o.Worker.Security.Token != want.token {
			t.Errorf("%s: jobs get the token %q, %v; want %q", address, o.Worker.Security.Token, err, want.token)
		}
		if o.Worker.PauseTimeout <= 2*jobDeathTimeout {
			t.Errorf("%s: jobs wait %v for a paused scheduler", address, o.Worker.PauseTimeout)
		}
		if o.Worker.DeathTimeout != jobDeathTimeout {
			t.Errorf("%s: jobs wait %v for a scheduler that is gone", address, o.Worker.DeathTimeout)
		}
		if got := printed.String(); !strings.Contains(got, want.warning) || (want.warning == "" && got != "") {
			t.Errorf("%s: printed %q, want %q", address, got, want.warning)
		}
	}
}

func TestRemoteWorkers_TokenForAddedListener(t *testing.T) {
	c := twoPools(1, &fakeManager{})
	c.scheduler.(*fakeScheduler).address = "tcp://127.0.0.1:1"
	c.options.Security = security.Options{TokenFile: filepath.Join(t.TempDir(), "gdask", "token")}

	s := &c.base.pools[1]
	s.listener = "tcp://10.0.0.1:1"
	if err := c.addTokenToJobs(s); err != nil || s.worker.Security.Token == "" {
		t.Errorf("jobs get the token %q, %v", s.worker.Security.Token, err)
	}
}

// Cores and memory are known only on the worker's machine.
func TestRemoteWorkers_FitTheirMachine(t *testing.T) {
	here := machine.Capacity{Cores: 2, Memory: 4 << 30}
	there := machine.Capacity{Cores: 16, Memory: 64 << 30}
	for name, c := range map[string]struct {
		options PoolOptions
		threads int
		memory  int64
	}{
		"nothing given": {PoolOptions{}, 16, 64 << 30},
		"threads":       {PoolOptions{Threads: 4}, 4, 16 << 30},
		"memory":        {PoolOptions{MemoryLimit: "1GiB"}, 16, 1 << 30},
		"no limit":      {PoolOptions{MemoryLimit: "none"}, 16, 0},
	} {
		c.options.Name = "far"
		c.options.Manager = "ssh"

		o, pools, err := LocalOptions{Pools: []PoolOptions{c.options}}.withDefaults(here)
		if err != nil {
			t.Fatal(err)
		}

		job := jobOptionsOf(&pools[0], &o)
		if err := job.fitMachine(there); err != nil || job.Worker.NThreads != c.threads || job.Worker.MemoryLimit != c.memory {
			t.Errorf("%s: %d threads and %d bytes, %v; want %d and %d",
				name, job.Worker.NThreads, job.Worker.MemoryLimit, err, c.threads, c.memory)
		}
		if known := pools[0].knownThreads(); known != c.options.Threads {
			t.Errorf("%s: the cluster shows %d threads", name, known)
		}
	}
}

// strictManager rejects every job that it checks.
type strictManager struct{ *fakeManager }

func (m strictManager) Manager(context.Context, string) (clustermanager.Manager, error) {
	return m, nil
}

func (strictManager) Check(_ context.Context, p clustermanager.Pool) error {
	return errors.New("no machine is large enough for " + p.Name)
}

func (strictManager) Render(_ context.Context, p clustermanager.Pool, _ clustermanager.Job) (string, error) {
	return "script of " + p.Name, nil
}

func TestManager_LogsJobChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoPools(1, nil)
		printed := new(testoutput.Buffer)
		c.base.managers = strictManager{&fakeManager{}}
		c.log.Logger = hclog.New(&hclog.LoggerOptions{Output: printed, Level: hclog.Debug})

		if err := c.start(t.Context(), func() {}); err != nil {
			t.Fatal(err)
		}

		synctest.Wait()
		for _, want := range []string{"job check failed, workers may never start: pool=far error=\"no machine is large enough for far\"", "script of far"} {
			if !strings.Contains(printed.String(), want) {
				t.Errorf("printed\n%s\nwithout %q", printed, want)
			}
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}

//go:build unix

package gdask_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/worker"
)

var (
	_ = gdask.Func[int]("warm-up", func(phase string, args []string) (int, error) {
		return 0, os.WriteFile(args[0]+"."+phase, []byte(strings.Join(args, " ")), 0o600)
	})
	exitZero = gdask.Func[int]("exit-zero", func() int {
		os.Exit(0)
		return 0
	})
)

// lifetimeGate is a logger that keeps expired workers running until the test releases
// them. It blocks on the message that is logged just before a worker is stopped.
type lifetimeGate struct {
	hclog.Logger
	released chan struct{}
	testDone <-chan struct{}
}

func newLifetimeGate(t *testing.T) *lifetimeGate {
	return &lifetimeGate{Logger: hclog.NewNullLogger(), released: make(chan struct{}), testDone: t.Context().Done()}
}

func (g *lifetimeGate) Info(msg string, _ ...any) {
	if msg == "worker lifetime expired" {
		select {
		case <-g.released:
		case <-g.testDone:
		}
	}
}

// release waits until a worker's lifetime has expired and lets that worker stop.
func (g *lifetimeGate) release(t *testing.T, ctx context.Context) {
	t.Helper()
	select {
	case g.released <- struct{}{}:
	case <-ctx.Done():
		t.Fatal("no worker lifetime expired")
	}
}

func TestLifetime_RestartsWorker(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	o := oneWorkerProcess()
	o.Plugins.Lifetime = plugins.Lifetime{Duration: 500 * time.Millisecond, Stagger: 100 * time.Millisecond, Restart: true}

	gate := newLifetimeGate(t)
	o.Plugins.Logger = gate
	c := newClient(t, ctx, o)
	first, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	must(t, err)

	seen := map[int]bool{}
	for _, p := range first {
		seen[p] = true
	}

	gate.release(t, ctx)

	testprofile.Eventually(t, "a second process", func() bool {
		pids, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
		if err != nil && !errors.As(err, new(*gdask.RunErrors)) { // a worker may be stopping
			t.Fatal(err)
		}

		for _, p := range pids {
			seen[p] = true
		}
		return len(seen) > 1
	})

	if got, err := inc.Submit(c, 1).Result(ctx); err != nil || got != 2 {
		t.Errorf("got %d, %v", got, err)
	}
}

// The result is the worker's PID, so it would change if it were recomputed.
func TestLifetime_KeepsResults(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	o := oneWorkerProcess()
	machine := state.DefaultConfig()
	machine.FailFastGrace = time.Hour // the task waits for its worker to start or restart
	o.Scheduler.State = &machine

	c := newClient(t, ctx, o) // this worker has no lifetime limit and takes over the result
	must(t, c.WaitForWorkers(ctx, 1))
	f := pid.With(gdask.Options{Workers: []string{"aging"}, Impure: true}).Submit(c, 1)
	gate := newLifetimeGate(t)
	aging := plugins.Settings{Lifetime: plugins.Lifetime{Duration: 500 * time.Millisecond, Restart: true}, Logger: gate}
	startWorker(t, ctx, aging, worker.StartOptions{Scheduler: c.SchedulerAddress(), Name: "aging"})

	maker, err := f.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}

	gate.release(t, ctx)
	testprofile.Eventually(t, "the end of the process that made the result", func() bool {
		return errors.Is(syscall.Kill(maker, 0), syscall.ESRCH)
	})
	if got, err := inc.Submit(c, f).Result(ctx); err != nil || got != maker+1 {
		t.Errorf("the result was %d, and one more is %d, %v", maker, got, err)
	}
}

func TestLifetime_StopsInProcessWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := testContext(t, 60*time.Second)
		o := clusterKinds["threads"]
		o.Plugins.Lifetime = plugins.Lifetime{Duration: 200 * time.Millisecond}
		gate := newLifetimeGate(t)
		o.Plugins.Logger = gate
		c := newClient(t, ctx, o)

		for range o.Workers {
			gate.release(t, ctx)
		}

		local := c.Cluster().(*cluster.LocalCluster)
		testprofile.Eventually(t, "the end of all workers", func() bool { return len(local.Workers()) == 0 })
	})
}

func TestRestartWorkers_KeepsResults(t *testing.T) {
	ctx, c := twoWorkerProcesses(t)
	f := pid.With(gdask.Options{Workers: []string{"0"}, Impure: true}).Submit(c, 1)
	before, err := f.Result(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Admin().RestartWorkers(ctx, []string{"0"}, 0); err != nil {
		t.Fatal(err)
	}
	if after, err := f.Result(ctx); err != nil || after != before {
		t.Errorf("the result was %d and is %d, %v: it was made again", before, after, err)
	}
	if held, err := c.Admin().WhoHas(ctx, f); err != nil || len(held[f.Key()]) == 0 {
		t.Errorf("held by %v, %v", held, err)
	}
}

// Environment variables from the options take precedence over this process's environment,
// which takes precedence over the configuration.
func TestNannyEnvironment(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	for _, n := range []string{"GDASK_TEST_A", "GDASK_TEST_B"} {
		t.Setenv(n, "real")
	}

	o := oneWorkerProcess()
	o.Plugins.Nanny.Env = map[string]string{"GDASK_TEST_A": "given"}
	o.Plugins.Nanny.Environ = map[string]string{"GDASK_TEST_A": "config", "GDASK_TEST_B": "config", "GDASK_TEST_C": "config"}

	c := newClient(t, ctx, o)
	for name, want := range map[string]string{
		"GDASK_TEST_A":           "given",
		"GDASK_TEST_B":           "real",
		"GDASK_TEST_C":           "config",
		"MALLOC_TRIM_THRESHOLD_": "65536",
	} {
		if set, ok := os.LookupEnv(name); ok && want != "given" {
			want = set
		}

		got, err := gdask.Run(ctx, c, getenv, gdask.RunOptions{}, name)
		for _, v := range got {
			if err != nil || v != want {
				t.Errorf("%s is %q, %v, want %q", name, v, err, want)
			}
		}
	}
}

func TestPreloads(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	dir := t.TempDir()
	program := filepath.Join(dir, "program")
	script := "#!/bin/sh\necho \"$GDASK_PRELOAD_ROLE $*\" >> " + dir + "/log\n"
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	o := oneWorkerProcess()
	o.Worker.Preload = hook.Preload{Names: []string{"warm-up", program, "false"}, Args: []string{dir + "/function", "x"}}
	o.Scheduler.Preload = hook.Preload{Names: []string{program}}
	o.Plugins.Nanny.Preload = hook.Preload{Names: []string{program}}

	c, err := cluster.Local(ctx, withProfile(o))
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}

	for _, phase := range []string{"setup", "teardown"} {
		if b, err := os.ReadFile(dir + "/function." + phase); err != nil || string(b) != dir+"/function x" {
			t.Errorf("function, %s: %q, %v", phase, b, err)
		}
	}

	log, err := os.ReadFile(dir + "/log")
	if err != nil {
		t.Fatal(err)
	}

	for _, line := range []string{
		"scheduler setup", "nanny setup", "worker setup " + dir + "/function x",
		"worker teardown " + dir + "/function x", "nanny teardown", "scheduler teardown",
	} {
		if strings.Count(string(log), line+"\n") != 1 {
			t.Errorf("%q is not there once:\n%s", line, log)
		}
	}
}

func TestBlockedHandlers(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	o := oneWorkerProcess()
	o.Scheduler.BlockedHandlers = []string{"run_function"}
	o.Worker.BlockedHandlers = []string{"run"}
	o.Plugins.Nanny.BlockedHandlers = []string{"run"}

	c := newClient(t, ctx, o)
	_, onScheduler := gdask.RunOnScheduler(ctx, c, whoami)
	_, onWorkers := gdask.Run(ctx, c, whoami, gdask.RunOptions{})
	_, onNannies := gdask.Run(ctx, c, whoami, gdask.RunOptions{Nanny: true})
	for who, err := range map[string]error{"Scheduler": onScheduler, "Worker": onWorkers, "Nanny": onNannies} {
		if err == nil || !strings.Contains(err.Error(), "handler has been explicitly disallowed in "+who) {
			t.Errorf("%s: %v", who, err)
		}
	}

	if got, err := inc.Submit(c, 1).Result(ctx); err != nil || got != 2 {
		t.Errorf("others are blocked as well: %d, %v", got, err)
	}
}

func TestWorker_RestartsAfterExitZero(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, oneWorkerProcess())
	before, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = gdask.Run(ctx, c, exitZero, gdask.RunOptions{}) // the process exits before it can reply

	testprofile.Eventually(t, "another process", func() bool {
		after, err := gdask.Run(ctx, c, ownPid, gdask.RunOptions{})
		if err != nil && !errors.As(err, new(*gdask.RunErrors)) { // a worker may be stopping
			t.Fatal(err)
		}

		for address, p := range after {
			return before[address] != p
		}
		return false
	})
}

// The options limit how much history workers retain, whether or not they run in separate
// processes.
func TestTuning_ReachesWorkers(t *testing.T) {
	for name, o := range clusterKinds {
		t.Run(name, func(t *testing.T) {
			ctx := testContext(t, 60*time.Second)
			o.Workers = 1
			o.Worker.Tuning = worker.Tuning{StoryLength: 4, LogLength: 1}
			c := newClient(t, ctx, o)
			first := inc.Submit(c, 1)

			for i := range 5 {
				if _, err := inc.Submit(c, i).Result(ctx); err != nil {
					t.Fatal(err)
				}
			}

			rows, err := c.Admin().Story(ctx, first)
			if err != nil || len(rows) == 0 {
				t.Fatalf("story: %v, %v", rows, err)
			}

			for _, r := range rows {
				if r.Where != "scheduler" {
					t.Errorf("the worker remembers %v", r)
				}
			}

			logs, err := c.Admin().WorkerLogs(ctx, gdask.LogQuery{})
			if err != nil || len(logs) != 1 {
				t.Fatalf("logs: %v, %v", logs, err)
			}

			for _, lines := range logs {
				if len(lines) > 1 {
					t.Errorf("the worker shows %q", lines)
				}
			}
		})
	}
}

func TestReservation_TooLargeWarnsWaitingClient(t *testing.T) {
	ctx := testContext(t, 90*time.Second)
	machine := state.DefaultConfig()
	machine.FailFast = false
	machine.FailFastGrace = 0

	o := cluster.LocalOptions{WorkerClass: worker.Threadpool, Workers: 1, Threads: 2}
	o.Scheduler.State = &machine
	o.Scheduler.DashboardAddress = "none"

	stderr := newLineBuffer()
	c, err := gdask.NewClient(ctx, withProfile(o), gdask.ClientOptions{Stderr: stderr})
	must(t, err)
	defer c.Close()

	future := pid.With(gdask.Options{Threads: 4}).Submit(c, 1)
	defer future.Release()
	stderr.wait(t, ctx, "they require 4 threads, but the largest worker has 2 threads\n  reserve less")
}

//go:build unix

package gdask_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/scheduler"
	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestKilledWorker_Replaced(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, clusterKinds["processes"])
	fs := submitSleepingTasks(c, 200)
	if _, err := gdask.AsCompleted(fs...).Next(ctx); err != nil {
		t.Fatal(err)
	}

	victim := c.Cluster().(*cluster.LocalCluster).Workers()[0].Pid
	if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	got, err := gdask.Gather(ctx, fs)
	checkSequence(t, got, err)

	total := sum.Submit(c, toAny(fs)...)
	if got, err := total.Result(ctx); err != nil || got != 199*100 {
		t.Errorf("sum: %d, %v", got, err)
	}
	if err := c.WaitForWorkers(ctx, 2); err != nil {
		t.Error(err)
	}
	if syscall.Kill(victim, 0) == nil {
		t.Errorf("process %d is still there", victim)
	}
}

func TestFrozenWorker_Replaced(t *testing.T) {
	t.Parallel() // it mostly waits

	if testing.Short() {
		t.Skip("takes long")
	}

	ctx := testContext(t, 90*time.Second)
	o := clusterKinds["processes"]
	o.Scheduler.GDaskWorkerTTL = testprofile.Scale(10 * time.Second)

	c := newClient(t, ctx, o)
	fs := submitSleepingTasks(c, 200)
	if _, err := gdask.AsCompleted(fs...).Next(ctx); err != nil {
		t.Fatal(err)
	}

	victim := c.Cluster().(*cluster.LocalCluster).Workers()[0].Pid
	if err := syscall.Kill(victim, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Kill(victim, syscall.SIGKILL) }()

	got, err := gdask.Gather(ctx, fs)
	checkSequence(t, got, err)
}

func TestFrozenWorker_ClusterCloses(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	c := newClient(t, ctx, clusterKinds["processes"])
	victim := c.Cluster().(*cluster.LocalCluster).Workers()[1].Pid
	if err := syscall.Kill(victim, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	if err := c.Close(); errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Close waited for its timeout: %v", err)
	} else if err != nil {
		t.Log(err) // the worker had to be killed
	}
	if syscall.Kill(victim, 0) == nil {
		t.Errorf("process %d is still running", victim)
	}
}

// A frozen worker cannot announce a deliberate shutdown and has to be killed.
func TestFrozenWorker_StopBlamesNoTask(t *testing.T) {
	t.Parallel() // it mostly waits

	if testing.Short() {
		t.Skip("takes long")
	}

	ctx := testContext(t, 90*time.Second)
	o := clusterKinds["processes"]
	o.Workers = 1
	machine := state.DefaultConfig()
	machine.AllowedFailures = 0
	o.Scheduler.State = &machine

	c := newClient(t, ctx, o)
	f := sleep.Submit(c, 30_000, 7)
	lc := c.Cluster().(*cluster.LocalCluster)
	runs := func() {
		t.Helper()

		for on := lc.Workers()[0].Address; f.Status() == gdask.Pending; {
			keys, err := c.Admin().Processing(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if len(keys[on]) == 1 {
				return
			}
		}

		_, err := f.Result(ctx)
		t.Fatalf("the task does not run: %v", err)
	}

	runs()
	if err := syscall.Kill(lc.Workers()[0].Pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	for _, n := range []int{0, 1} {
		if err := lc.Scale(n); err != nil {
			t.Fatal(err)
		}
		if err := lc.Settled(ctx); err != nil {
			t.Fatal(err)
		}
	}

	runs()
}

func TestKilledWorker_BlamesTask(t *testing.T) {
	t.Parallel() // it mostly waits

	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["processes"]
	o.Workers = 1

	c := newClient(t, ctx, o)
	_, err := die.Submit(c).Result(ctx)
	var ke *gdask.KilledWorkerError
	if !errors.As(err, &ke) || !strings.Contains(err.Error(), "die") {
		t.Fatalf("%v", err)
	}
	if n := strings.Count(err.Error(), "exit code 7"); n != 4 {
		t.Errorf("the error has the exit codes of %d workers, want 4: %v", n, err)
	}
	if len(ke.Attempts) != 4 {
		t.Fatalf("%d attempts, want 4: %+v", len(ke.Attempts), ke.Attempts)
	}

	for i, a := range ke.Attempts {
		if a.Name != "0" || a.Host != "127.0.0.1" || !strings.HasPrefix(a.Address, "tcp://") || !a.Reported || a.ExitCode != 7 {
			t.Errorf("attempt %d is %+v", i, a)
		}
	}
	if got, err := inc.Submit(c, 1).Result(ctx); err != nil || got != 2 {
		t.Errorf("afterwards: %d, %v", got, err)
	}
}

func TestScale_KeepsResults(t *testing.T) {
	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["processes"]
	o.Workers = 3
	c := newClient(t, ctx, o)
	lc := c.Cluster().(*cluster.LocalCluster)

	pids := pid.With(gdask.Options{Impure: true}).Map(c, repeat(0, 30))
	first, err := gdask.Gather(ctx, pids)
	if err != nil {
		t.Fatal(err)
	}
	if err := lc.Scale(1); err != nil {
		t.Fatal(err)
	}
	if err := lc.Settled(ctx); err != nil {
		t.Fatal(err)
	}

	second, err := gdask.Gather(ctx, pids)
	if err != nil {
		t.Fatal(err)
	}

	for i := range first {
		if first[i] != second[i] {
			t.Errorf("result %d was computed again: %d, then %d", i, first[i], second[i])
		}
	}

	if err := lc.Scale(2); err != nil {
		t.Fatal(err)
	}
	if err := lc.WaitForWorkers(ctx, 2); err != nil {
		t.Fatal(err)
	}
}

// A stopping worker cancels its tasks. This does not fail them: they rerun on the next worker.
func TestStoppedWorker_TasksRerun(t *testing.T) {
	t.Parallel() // it mostly waits
	if testing.Short() {
		t.Skip("takes long")
	}
	for len(untilCancelledRuns) > 0 { // left by earlier tests
		<-untilCancelledRuns
	}

	const n = 8
	ctx := testContext(t, 60*time.Second)
	o := clusterKinds["threads"]
	o.Workers = 1
	o.Threads = n
	c := newClient(t, ctx, o)
	fs := untilCancelled.With(gdask.Options{Impure: true}).Map(c, make([]int, n))

	for range n {
		select {
		case <-untilCancelledRuns:
		case <-ctx.Done():
			t.Fatal("the tasks do not run")
		}
	}

	lc := c.Cluster().(*cluster.LocalCluster)
	for _, workers := range []int{0, 1} {
		if err := lc.Scale(workers); err != nil {
			t.Fatal(err)
		}
		if err := lc.Settled(ctx); err != nil {
			t.Fatal(err)
		}
	}

	for range n {
		select {
		case <-untilCancelledRuns:
		case <-ctx.Done():
			t.Fatal("not all tasks run again")
		}
	}

	for _, f := range fs {
		if s := f.Status(); s != gdask.Pending {
			t.Errorf("a task that runs again is %s", s)
		}
	}
	gdask.Cancel(fs...)
}

func TestCluster_PortInUse(t *testing.T) {
	ctx := testContext(t, 30*time.Second)
	o := clusterKinds["threads"]
	o.Scheduler.Listen = []string{"tcp://127.0.0.1:0"}

	c := newClient(t, ctx, o)
	port := c.SchedulerAddress()[strings.LastIndexByte(c.SchedulerAddress(), ':')+1:]
	_, err := gdask.NewClient(ctx, cluster.LocalOptions{
		Workers:   cluster.NoWorkers,
		Scheduler: scheduler.Options{Listen: []string{"tcp://127.0.0.1:" + port}},
	})
	if err == nil || !strings.Contains(err.Error(), port) {
		t.Errorf("second cluster on port %s: %v", port, err)
	}
}

func TestKilledWorker_ReleasesLock(t *testing.T) {
	ctx := testContext(t, time.Minute)
	c := newClient(t, ctx, cluster.LocalOptions{Workers: 1, Threads: 1})
	f := holdLock.Submit(c, "held")
	must(t, gdask.NewEvent(c, "held is held").Wait(ctx))

	l := gdask.NewLock(c, "held")
	mustTimeOut(t, ctx, l.Lock)
	f.Cancel() // otherwise it would rerun on the next worker

	p, err := os.FindProcess(c.Cluster().(*cluster.LocalCluster).Workers()[0].Pid)
	must(t, err)
	must(t, p.Kill())
	must(t, l.Lock(ctx))

	must(t, l.Unlock(ctx))
	if err := f.Exception(ctx); !errors.As(err, new(*gdask.CancelledError)) {
		t.Errorf("the task ended with %v", err)
	}
}

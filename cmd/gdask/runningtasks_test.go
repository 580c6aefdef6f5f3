//go:build unix

package main

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

// recordRun creates one file in dir for each execution.
func recordRun(dir string) error {
	f, err := os.CreateTemp(dir, "run-")
	if err != nil {
		return err
	}
	return f.Close()
}

var countedAtGate = gdask.Func[int]("cmdtest.countedAtGate", func(ctx context.Context, n int, dir, gate string) (int, error) {
	if err := recordRun(dir); err != nil {
		return 0, err
	}
	return n + 1, testgate.Wait(ctx, gate)
})

var countedParent = gdask.Func[int]("cmdtest.countedParent", func(ctx context.Context, dir, gate string) (int, error) {
	if err := recordRun(dir); err != nil {
		return 0, err
	}

	c, err := gdask.TaskClient(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	return countedAtGate.Submit(c, 100, dir, gate).Result(ctx)
})

func TestRestart_RunningTasksRunOnce(t *testing.T) {
	testprofile.EnablePolicies(t) // stealing must not repeat a task either
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	defer cancel()

	shareProgramStore(t)
	s := startSession(ctx, t, "tcp")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%v\n%s\n%s", err, s.scheduler.err, s.workers.err)
		}
	}

	dir := t.TempDir()
	open := openGate(t)
	child := testgate.New(t)
	middle := testgate.New(t)
	parent := countedParent.Submit(s.client, dir, child.Address())
	child.Await(t)

	chain := countedAtGate.Submit(s.client, 0, dir, open)
	chain = countedAtGate.Submit(s.client, chain, dir, middle.Address())
	chain = countedAtGate.Submit(s.client, chain, dir, open)
	middle.Await(t)

	for _, g := range []*testgate.Gate{middle, child} { // the child runs through the first outage and finishes in the second
		check(gdask.Publish(ctx, s.client, g.Address(), []*gdask.Future[int]{chain})) // the response waits for the journal
		s.scheduler.signal(t, syscall.SIGKILL)
		<-s.scheduler.done
		g.Open()
		s.startScheduler(t)
		if n, err := chain.Result(ctx); n != 3 {
			t.Fatalf("got %d, %v\n%s\n%s", n, err, s.scheduler.err, s.workers.err)
		}
	}

	n, err := parent.Result(ctx)
	check(err)
	if runs, err := filepath.Glob(filepath.Join(dir, "run-*")); err != nil || n != 101 || len(runs) != 5 {
		t.Errorf("got %d after %d executions of 5 tasks: %v", n, len(runs), err)
	}
	check(s.client.Close()) // during cleanup, it would wait for the killed scheduler
}

//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testgate"
)

func TestCluster_StateSurvivesSignals(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*testTimeout)
	defer cancel()

	runtimeDirectory(t)
	shareProgramStore(t)

	states := t.TempDir()
	start := func(workers string) (*child, string) {
		c := spawn(t, "--state-directory="+states, "--n-workers="+workers,
			"--threads-per-worker=1", "--memory-limit=0", "--dashboard-address=none", "--security")
		address := c.out.await(t, "Scheduler at:", c.done)
		c.out.await(t, "to suspend the cluster", c.done)
		return c, address
	}

	c, address := start("2")
	client, err := gdask.NewClient(ctx, address, gdask.ClientOptions{NotDefault: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()

	g := testgate.New(t)
	future := waitAtGate.Submit(client, 7, g.Address())
	g.Await(t)

	if err := gdask.NewVariable[int](client, "variable").Set(ctx, 3); err != nil { // its response follows the sync
		t.Fatal(err)
	}

	c.signal(t, syscall.SIGKILL)
	<-c.done
	c, again := start("1")
	if again != address {
		t.Fatalf("the address was %s and is %s", address, again)
	}
	g.Await(t)
	c.signal(t, syscall.SIGTERM)
	c.expectExit(t, exitOK)
	if !strings.Contains(c.err.String(), "gdask stop") || strings.Contains(c.err.String(), "did not reconnect") {
		t.Errorf("the cluster waited for its old workers, or did not say how to stop it:\n%s", c.err)
	}

	c, _ = start("1")
	g.Open()
	if got, err := future.Result(ctx); err != nil || got != 7 {
		t.Errorf("%d, %v\n%s", got, err, c.err)
	}
	if err := client.Close(); err != nil {
		t.Error(err)
	}
	command(t, environ(t, "XDG_RUNTIME_DIR="+os.Getenv("XDG_RUNTIME_DIR")), "stop", address).want(t, exitOK, "stopped ")
	c.expectExit(t, exitOK)
	if left, err := filepath.Glob(filepath.Join(states, "*", "*.journal", "*")); err != nil || len(left) > 0 {
		t.Errorf("gdask stop left %v, %v", left, err)
	}
}

func TestJournal_SettingsScope(t *testing.T) {
	states := t.TempDir()
	file := write(t, "state.yaml", fmt.Sprintf("scheduler: {state-directory: %q}", states))

	command(t, environ(t), "run", "--config="+file, "--no-processes", "--no-dashboard", "--", "true").want(t, exitOK)
	if files := filesBelow(t, states); len(files) > 0 {
		t.Errorf("gdask run wrote %v", files)
	}
	command(t, environ(t, "GDASK_SCHEDULER__JOURNAL=true"), "--no-dashboard").want(t, exitFailed,
		"needs a directory for its journal")
	command(t, environ(t, "GDASK_SCHEDULER__JOURNAL=false"), "scheduler", "--state-directory=state").want(t, exitFailed, "has no effect")
}

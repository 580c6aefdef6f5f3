//go:build unix

package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/testing/testprofile"
)

func TestRollingRestart_KeepsOnlyCopy(t *testing.T) {
	env := environ(t)
	r := begin(t, env, "--n-workers=1", "--dashboard-address=none", "--port=0")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := connect(t, ctx, address)
	data, err := gdask.Scatter(ctx, c, []int{7}, gdask.ScatterOptions{})
	if err != nil {
		t.Fatal(err)
	}

	command(t, env, "restart", "--rolling", address).want(t, exitFailed, "was not restarted", "no other replica")
	if got, err := gdask.Gather(ctx, data); err != nil || fmt.Sprint(got) != "[7]" {
		t.Errorf("after the restart was refused: %v, %v", got, err)
	}

	_ = c.Close()
	r.close(t)
}

func TestRollingRestart_FailsIfOldVersionRemains(t *testing.T) {
	r := begin(t, environ(t), "--n-workers=0", "--dashboard-address=none", "--port=0")
	address := r.waitForOutput(t, "Scheduler at:")

	for _, version := range []string{"1.0.0", "1.1.0"} { // each on a host of its own
		env := environ(t)
		command(t, env, "plugin", "install", write(t, "p", pluginText(t, version))).want(t, exitOK)
		begin(t, env, "worker", address, "--worker-class=demo", "--nthreads=1", "--name=has-"+version).waitForOutput(t, "Worker at:")
	}

	command(t, environ(t), "restart", "--rolling", address).want(t, exitFailed, "not every worker was upgraded", "1.0.0 (has-1.0.0)")
	r.close(t)
}

func TestRollingRestart_ReportsInterruptedTask(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the timeout")
	}

	env := environ(t)
	r := begin(t, env, "--n-workers=1", "--dashboard-address=none", "--port=0")
	address := r.waitForOutput(t, "Scheduler at:")
	r.waitForOutput(t, "Interrupt (Ctrl-C)")
	command(t, env, "submit", address, "--name=endless", "--", "sleep", "3600").want(t, exitOK)

	timeout := testprofile.Scale(15 * time.Second)
	command(t, env, "restart", "--rolling", "--json", "--timeout", timeout.String(), address).want(t, exitOK,
		"waiting up to", "interrupted and rescheduled 1 task", "endless", `"interrupted"`)
	command(t, env, "cancel", address, "endless").want(t, exitOK)
	r.close(t)
}

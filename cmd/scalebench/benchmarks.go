//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/gobwas/ws"

	"github.com/gdask/gdask/core/scheduler/state"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// livePath is the WebSocket from which a dashboard page receives its snapshots.
const livePath = "/json/live?bounded=true"

// A benchmark fills in one or more rows for a cluster.
type benchmark struct {
	name           string
	run            func(context.Context, *cluster) error
	onDask         bool
	removesWorkers bool
}

var benchmarks = []benchmark{
	{name: "join", run: measureJoin, onDask: true},
	{name: "status", run: measureStatus},
	{name: "plain", run: plainTasks.measure, onDask: true},
	{name: "tree", run: treeTasks.measure},
	{name: "shared-input", run: sharedInputTasks.measure},
	{name: "resource", run: resourceTasks.measure, onDask: true},
	{name: "rare-resource", run: rareResourceTasks.measure},
	{name: "threads", run: threadTasks.measure},
	{name: "memory", run: memoryTasks.measure},
	{name: "memory-values", run: memoryValueTasks.measure},
	{name: "named-worker", run: namedWorkerTasks.measure},
	{name: "named-host", run: namedHostTasks.measure},
	{name: "time-limit", run: measureTimeLimit},
	{name: "hidden-long", run: measureHiddenLongTasks},
	{name: "dashboard", run: measureSnapshot},
	{name: "idle", run: measureIdle, onDask: true},

	// Each of these needs a new cluster, because the scheduler reports its longest turn since startup.
	{name: "retire", run: measureRetirement, removesWorkers: true},
	{name: "lose", run: measureLoss, removesWorkers: true},
}

func at5000(limit float64) target { return target{limit: limit, from: 5000, to: 5000} }

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }

func measureJoin(_ context.Context, c *cluster) error {
	status, err := procfs.Process(c.scheduler.Process.Pid).Status()
	c.record("join: CPU (ms)", target{}, milliseconds(c.joinCPU))
	c.record("join: memory (MB)", target{}, float64(status.Bytes("VmRSS"))/1e6)
	return err
}

func measureIdle(ctx context.Context, c *cluster) error {
	// A worker's first heartbeat opens a connection.
	heartbeat := time.Duration(state.HeartbeatInterval(c.size) * float64(time.Second))
	if err := wait.Sleep(ctx, max(time.Until(c.joined.Add(heartbeat)), time.Second)); err != nil {
		return err
	}

	period := min(max(heartbeat, 4*time.Second), 30*time.Second)
	before, start := c.cpuTime(), time.Now()
	if err := wait.Sleep(ctx, period); err != nil {
		return err
	}

	c.record("idle: share of a core (%)", at5000(5), 100*float64(c.cpuTime()-before)/float64(time.Since(start)))
	return c.waitForWorkers(ctx, c.size)
}

func measureStatus(ctx context.Context, c *cluster) error {
	const repeats = 3

	before := c.cpuTime()
	for range repeats {
		if err := c.runGDask(ctx, nil, "status"); err != nil {
			return err
		}
	}

	c.record("status: CPU (ms)", target{}, milliseconds(c.cpuTime()-before)/repeats)
	return nil
}

func (c *cluster) runGDask(ctx context.Context, input io.Reader, subcommand string, args ...string) error {
	cmd := c.command(ctx, c.binary, append([]string{subcommand, c.address}, args...)...)
	cmd.Stdin = input

	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("gdask %s: %w\n%s", subcommand, err, output)
	}
	return nil
}

// measureSnapshot runs after the tasks, so the snapshot includes their history.
func measureSnapshot(ctx context.Context, c *cluster) error {
	conn, buffered, _, err := ws.Dial(ctx, "ws://"+c.dashboard+livePath)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	var messages io.Reader = conn
	if buffered != nil {
		messages = buffered
	}

	header, err := ws.ReadHeader(messages)
	if err != nil {
		return err
	}
	c.record("dashboard: snapshot (kB)", at5000(100), float64(header.Length)/1e3)
	return nil
}

func measureRetirement(ctx context.Context, c *cluster) error {
	var names []string
	for index := c.size / 2; index < c.size; index++ {
		names = append(names, workerName(index))
	}

	return measureRemoval(ctx, c, "retire", func() error {
		report, err := c.client.Admin().RetireWorkers(ctx, gdask.RetireOptions{Workers: names, Close: true})
		if err == nil && len(report.Retired) != len(names) {
			return fmt.Errorf("retired %d workers, want %d", len(report.Retired), len(names))
		}
		return err
	})
}

func measureLoss(ctx context.Context, c *cluster) error {
	return measureRemoval(ctx, c, "lose", func() error {
		kill(c.halves[1]...)
		return nil
	})
}

func measureRemoval(ctx context.Context, c *cluster, name string, remove func() error) error {
	cpu, err := c.cpuOf(ctx, func() error {
		if err := remove(); err != nil {
			return err
		}
		return c.waitForWorkers(ctx, c.size/2)
	})
	if err != nil {
		return err
	}

	status, err := c.client.Admin().Status(ctx)
	if err != nil {
		return err
	}

	c.record(name+" half: CPU (ms)", target{}, milliseconds(cpu))
	c.record(name+" half: CPU relative to joining", at5000(0.5), float64(cpu)/float64(c.joinCPU))
	c.record(name+" half: longest loop turn (ms)", at5000(100), status.LongestTurn*1000)
	return nil
}

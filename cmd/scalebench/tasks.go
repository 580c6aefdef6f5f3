//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gdask/gdask/sdk/gdask"
)

const (
	// A job has tasksPerSlot tasks for each that can run at a time, up to maxTasks.
	tasksPerSlot = 20
	maxTasks     = 20_000
	maxDaskTasks = 4000

	treeFanIn = 4
)

// restrictionTarget applies where at least 100 tasks can run at a time. With fewer, they finish
// so far apart that the cost of waking the scheduler dominates, with or without a restriction.
func restrictionTarget(slotsPerWorker float64) target {
	return target{limit: 2, from: max(plainSize, int(100/slotsPerWorker)), to: 10_000}
}

var simulated = gdask.FuncOf[int](gdask.WorkerProgram, "simulated")

// A job is a set of tasks whose cost per task is measured.
type job struct {
	name           string
	slotsPerWorker float64 // tasks that can run at a time, averaged over all workers

	restrict func(task, workers int) gdask.Options
	allows   func(task, workers, worker int) bool // nil if all workers may run the task
	shared   bool                                 // all tasks need one result
	tree     bool                                 // the results are reduced to one
}

var (
	plainTasks       = job{name: "plain", slotsPerWorker: workerThreads}
	treeTasks        = job{name: "tree", slotsPerWorker: workerThreads, tree: true}
	sharedInputTasks = job{name: "shared-input", slotsPerWorker: workerThreads, shared: true}

	resourceTasks = job{name: "resource", slotsPerWorker: 1, restrict: always(gdask.Options{Resources: map[string]float64{"GPU": 1}})}
	threadTasks   = job{name: "threads", slotsPerWorker: 1, restrict: always(gdask.Options{Threads: workerThreads})}
	memoryTasks   = job{name: "memory", slotsPerWorker: 1, restrict: always(gdask.Options{Memory: 10e9})}

	rareResourceTasks = job{
		name: "rare-resource", slotsPerWorker: float64(workerThreads) / licenseEvery,
		restrict: always(gdask.Options{Resources: map[string]float64{"license": 1}}),
		allows:   func(_, _, worker int) bool { return worker%licenseEvery == 0 },
	}
	memoryValueTasks = job{
		name: "memory-values", slotsPerWorker: 1,
		restrict: func(task, _ int) gdask.Options { return gdask.Options{Memory: 2e9 + int64(task*389%1000)*10e6} },
	}
	namedWorkerTasks = job{
		name: "named-worker", slotsPerWorker: workerThreads / 2,
		restrict: func(task, workers int) gdask.Options {
			return gdask.Options{Workers: []string{workerName(task % (workers / 2))}}
		},
		allows: func(task, workers, worker int) bool { return worker == task%(workers/2) },
	}
	namedHostTasks = job{
		name: "named-host", slotsPerWorker: workerThreads / 2,
		restrict: func(task, workers int) gdask.Options {
			return gdask.Options{Workers: []string{hostOf(task % (workers / 2))}}
		},
		allows: func(task, workers, worker int) bool { return hostOf(worker) == hostOf(task%(workers/2)) },
	}
)

func always(o gdask.Options) func(int, int) gdask.Options {
	return func(int, int) gdask.Options { return o }
}

func (c *cluster) taskCount(slotsPerWorker float64) int {
	return min(int(math.Ceil(slotsPerWorker*float64(c.size)))*tasksPerSlot, maxTasks)
}

// taskKey returns a key that tells simulated workers how long the task takes.
func taskKey(prefix string, index int, d time.Duration) string {
	return fmt.Sprintf("%s-%d-%d", prefix, index, d.Milliseconds())
}

// recordPerTask shows a failure if no tasks finished.
func (c *cluster) recordPerTask(name string, t target, cpu time.Duration, tasks int) {
	c.table.set(row{label: name + ": CPU per task (µs)", target: t, perTask: true}, c.size, cpu.Seconds()*1e6/float64(tasks))
}

// measure covers submitting, running and releasing the tasks.
func (j job) measure(ctx context.Context, c *cluster) error {
	if c.dask {
		return j.measureOnDask(ctx, c)
	}

	var t target
	if j.restrict != nil {
		t = restrictionTarget(j.slotsPerWorker)
	}

	before := c.cpuTime()
	futures := j.submit(c)

	workers, err := c.complete(ctx, futures)
	cpu := c.cpuTime() - before
	if err != nil {
		c.recordPerTask(j.name, t, cpu, 0)
		return fmt.Errorf("after %v of the scheduler's CPU time for %d tasks: %w", cpu.Round(time.Millisecond), len(futures), err)
	}

	for task, worker := range workers {
		if worker < 0 || worker >= c.size || (j.allows != nil && !j.allows(task, c.size, worker)) {
			return fmt.Errorf("task %s ran on %s, which must not run it", futures[task].Key(), workerName(worker))
		}
	}

	c.recordPerTask(j.name, t, cpu, len(futures))
	return nil
}

func (j job) submit(c *cluster) []*gdask.Future[int] {
	var futures []*gdask.Future[int]
	add := func(prefix string, o gdask.Options, args ...any) {
		o.Key = taskKey(prefix, len(futures), c.taskTime)
		futures = append(futures, simulated.With(o).Submit(c.client, args...))
	}

	prefix := strings.ReplaceAll(j.name, "-", "_")
	var inputs []any
	if j.shared {
		add("input", gdask.Options{})
		inputs = []any{futures[0]}
	}

	for task := range c.taskCount(j.slotsPerWorker) {
		var o gdask.Options
		if j.restrict != nil {
			o = j.restrict(task, c.size)
		}
		add(prefix, o, inputs...)
	}

	for next := 0; j.tree && next < len(futures)-1; {
		var children []any
		for end := min(next+treeFanIn, len(futures)); next < end; next++ {
			children = append(children, futures[next])
		}
		add("reduce", gdask.Options{}, children...)
	}

	return futures
}

// complete returns the tasks' results once the scheduler has forgotten the tasks.
func (c *cluster) complete(ctx context.Context, futures []*gdask.Future[int]) ([]int, error) {
	results, err := gdask.Gather(ctx, futures)
	if err != nil {
		return nil, err
	}

	gdask.Release(futures...)
	return results, c.waitForNoTasks(ctx)
}

func (c *cluster) waitForNoTasks(ctx context.Context) error {
	return c.waitForCounts(ctx, func(now counts) bool { return now.Tasks == 0 })
}

// daskClient submits the tasks, since Dask's scheduler accepts only pickled graphs.
const daskClient = `
import sys, distributed
address, resource, *keys = sys.argv[1:]
with distributed.Client(address) as client:
    futures = client.map(abs, range(len(keys)), key=keys, resources={resource: 1} if resource else None)
    distributed.wait(futures)
    assert all(future.status == "finished" for future in futures)
`

func (j job) measureOnDask(ctx context.Context, c *cluster) error {
	args := []string{"-c", daskClient, c.address, ""}
	if j.restrict != nil {
		args[3] = "GPU"
	}

	tasks := min(c.taskCount(j.slotsPerWorker), maxDaskTasks)
	for task := range tasks {
		args = append(args, taskKey(j.name, task, c.taskTime))
	}

	client := c.command(ctx, c.binary, args...)
	var output strings.Builder
	client.Stderr = &output
	if err := client.Start(); err != nil {
		return err
	}

	// Heartbeats while Python starts are not part of the tasks' cost.
	before := c.cpuTime()
	startErr := c.waitForCounts(ctx, func(now counts) bool {
		if now.Clients <= 1 { // Dask counts an internal client
			before = c.cpuTime()
		}
		return now.Tasks > 0
	})
	if err := client.Wait(); err != nil || startErr != nil {
		return fmt.Errorf("running Dask's client: %w\n%s", errors.Join(startErr, err), &output)
	}

	if err := c.waitForNoTasks(ctx); err != nil {
		return err
	}
	c.recordPerTask(j.name, target{}, c.cpuTime()-before, tasks)
	return nil
}

// measureTimeLimit submits a batch, since only a batch's time limit restricts the choice of workers.
func measureTimeLimit(ctx context.Context, c *cluster) error {
	tasks := c.taskCount(workerThreads)
	var items strings.Builder
	for task := range tasks {
		items.WriteString(taskKey("item", task, c.taskTime) + "\n")
	}

	before := c.cpuTime()
	err := c.runGDask(ctx, strings.NewReader(items.String()), "submit", "--each-line=-", "--time-limit=1h", "--wait", "--json", "--", "true", "{}")
	if err != nil {
		return err
	}

	c.recordPerTask("time-limit", restrictionTarget(workerThreads), c.cpuTime()-before, tasks)
	return c.waitForNoTasks(ctx)
}

// measureHiddenLongTasks hides one long call per thread among instant calls of the same function. With one
// central queue, the last long call would start no later than when all instant calls have finished.
func measureHiddenLongTasks(ctx context.Context, c *cluster) error {
	const calls, long = 10_000, 3 * time.Second

	threads := c.size * workerThreads
	if threads > calls/5 {
		return nil // the long calls would not be hidden
	}

	durations := make([]time.Duration, calls)
	instant, err := c.makespan(ctx, "instant", durations)
	if err != nil {
		return err
	}

	for _, call := range rand.New(rand.NewPCG(1, 2)).Perm(calls)[:threads] {
		durations[call] = long
	}
	hidden, err := c.makespan(ctx, "hidden", durations)
	if err != nil {
		return err
	}

	c.record("hidden-long: makespan (s)", target{}, hidden.Seconds())
	c.record("hidden-long: relative to one central queue", target{limit: 1.1, to: math.MaxInt}, float64(hidden)/float64(long+instant))
	return nil
}

func (c *cluster) makespan(ctx context.Context, prefix string, durations []time.Duration) (time.Duration, error) {
	keys := make([]string, len(durations))
	for i, d := range durations {
		keys[i] = taskKey(prefix, i, d)
	}

	start := time.Now()
	futures := simulated.With(gdask.Options{Keys: keys}).Map(c.client, make([]int, len(keys)))
	if err := gdask.Wait(ctx, futures...); err != nil {
		return 0, err
	}
	elapsed := time.Since(start)

	_, err := c.complete(ctx, futures)
	return elapsed, err
}

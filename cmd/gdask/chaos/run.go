//go:build linux

package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/cmd/gdask/childprocess"
	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/otherbuild"
	"github.com/gdask/gdask/sdk/helper/units"
)

// Options configures a run.
type Options struct {
	Duration      time.Duration // how long to start new graphs; default 1m
	Tasks         int           // per graph; default 1000
	Workers       int           // two-thread worker processes; default 4
	MemoryLimit   string        // per worker; default 256MiB
	FaultInterval time.Duration // average time between faults; default 600ms
	Faults        []string      // names of the faults to inject; default all
	GraphTimeout  time.Duration // per graph; default 5m
	Seed          uint64        // for graphs and faults; default is the current time
	Executable    string        // path of the gdask command
	Out           io.Writer     // receives progress messages
	WorkerLog     io.Writer     // receives worker output; nil discards it
}

func (o *Options) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(o.Out, format+"\n", args...)
}

// debugf logs only if worker output is enabled.
func (o *Options) debugf(format string, args ...any) {
	if o.WorkerLog != nil {
		o.logf(time.Now().Format("15:04:05.000 ")+format, args...)
	}
}

func (o *Options) setDefaults() {
	o.Duration = cmp.Or(o.Duration, time.Minute)
	o.Tasks = cmp.Or(o.Tasks, 1000)
	o.Workers = cmp.Or(o.Workers, 4)
	o.MemoryLimit = cmp.Or(o.MemoryLimit, "256MiB")
	o.FaultInterval = cmp.Or(o.FaultInterval, 600*time.Millisecond)
	o.GraphTimeout = cmp.Or(o.GraphTimeout, 5*time.Minute)
	o.Seed = cmp.Or(o.Seed, uint64(time.Now().UnixNano()))
}

// Report summarizes a successful run.
type Report struct {
	Seed                          uint64
	Graphs, Tasks, WorkersStarted int
	Faults, Background            string
	Elapsed                       time.Duration
}

// String formats the report as one line.
func (r Report) String() string {
	return fmt.Sprintf("%d tasks in %d graphs verified in %v; faults: %s; %d worker commands started; background work: %s; no leaks",
		r.Tasks, r.Graphs, r.Elapsed.Round(time.Second), r.Faults, r.WorkersStarted, r.Background)
}

// chaosRun holds the cluster and fault injector of a run.
type chaosRun struct {
	options   *Options
	chosen    []fault // enabled faults
	dir       string
	scheduler *childprocess.Process
	proxy     *proxy
	workers   *workerCommands
	client    *gdask.Client
	faults    *faultInjector
}

// Run starts a cluster, runs graphs on it while injecting faults, and shuts it down. The
// error reports incorrect results, graphs that did not finish, and leaks. Run changes
// environment variables and checks for leaks, so nothing else may run in this process.
func Run(ctx context.Context, o Options) (Report, error) {
	o.setDefaults()
	chosen, err := chooseFaults(o.Faults)
	if err != nil {
		return Report{}, err
	}

	started := time.Now()
	before, err := currentResources()
	if err != nil {
		return Report{}, err
	}

	dir, err := os.MkdirTemp("", "gdask-chaos-")
	if err != nil {
		return Report{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }() // runs after checkLeaks

	c := &chaosRun{options: &o, dir: dir, chosen: chosen}
	var r Report
	err = c.setUp(ctx)
	if err == nil {
		r, err = c.runGraphs(ctx)
	}

	err = errors.Join(err, c.tearDown(ctx))
	r.Seed = o.Seed
	r.Elapsed = time.Since(started)
	return r, errors.Join(err, before.checkLeaks(ctx, filepath.Join(dir, "tmp")))
}

// setUp starts the scheduler, its proxy, the workers and a client.
func (c *chaosRun) setUp(ctx context.Context) error {
	tmp := filepath.Join(c.dir, "tmp")
	if err := os.Mkdir(tmp, 0o700); err != nil {
		return err
	}

	for _, name := range []string{"TMPDIR", "XDG_RUNTIME_DIR"} {
		if err := os.Setenv(name, tmp); err != nil { // for this process and the workers
			return err
		}
	}

	limit, err := units.ParseBytes(c.options.MemoryLimit)
	if err != nil {
		return fmt.Errorf("memory limit %q: %w", c.options.MemoryLimit, err)
	}

	command := childprocess.Command{
		Executable: c.options.Executable,
		Log:        c.options.Out,
		Env: []string{
			"GDASK_DISTRIBUTED__SCHEDULER__VALIDATE=true",
			// Most workers die from injected faults, not from their tasks.
			"GDASK_DISTRIBUTED__SCHEDULER__ALLOWED_FAILURES=254",
		},
		Attributes: &syscall.SysProcAttr{Setpgid: true}, // keep terminal interrupts from reaching the scheduler
	}
	c.scheduler, err = command.Scheduler(ctx, filepath.Join(c.dir, "state"))
	if err != nil {
		return err
	}
	if c.proxy, err = newProxy(ctx, strings.TrimPrefix(c.scheduler.Address, "tcp://")); err != nil {
		return err
	}

	other := filepath.Join(c.dir, "gdask-other")
	if err := otherbuild.Copy(c.options.Executable, other, "chaos"); err != nil {
		return err
	}
	c.workers = startWorkerCommands(ctx, c.options, other, c.proxy.address())

	if c.client, err = gdask.NewClient(ctx, c.proxy.address()); err != nil {
		return err
	}

	c.faults = &faultInjector{
		options:     c.options,
		faults:      c.chosen,
		random:      rand.New(rand.NewPCG(c.options.Seed, 2)),
		workers:     c.workers,
		proxy:       c.proxy,
		client:      c.client,
		scheduler:   c.scheduler,
		dir:         c.dir,
		memoryLimit: limit,
		count:       map[string]int{},
	}

	return c.client.WaitForWorkers(ctx, c.options.Workers)
}

// runGraphs runs graphs sequentially while faults are injected.
func (c *chaosRun) runGraphs(ctx context.Context) (Report, error) {
	c.options.logf("seed %d: graphs of %d tasks on %d workers for %v",
		c.options.Seed, c.options.Tasks, c.options.Workers, c.options.Duration)

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	faultCtx, cancel := context.WithCancel(ctx)
	defer cancel()

	background, err := c.startBackgroundWork(faultCtx)
	if err != nil {
		return Report{}, err
	}

	c.faults.fail = fail
	c.faults.lastRestart = time.Now().Add(c.options.Duration)

	done := make(chan struct{})
	go func() {
		c.faults.run(faultCtx)
		close(done)
	}()

	var r Report
	random := rand.New(rand.NewPCG(c.options.Seed, 1))
	runStart := time.Now()
	for r.Graphs == 0 || time.Since(runStart) < c.options.Duration {
		start := time.Now()
		err = c.runGraph(ctx, random, r.Graphs)
		if err != nil {
			break
		}

		r.Graphs++
		r.Tasks += c.options.Tasks
		c.options.logf("graph %d verified in %v", r.Graphs, time.Since(start).Round(10*time.Millisecond))
	}

	cancel()
	<-done
	steps, violations := background.finish(ctx)

	r.Background = steps
	r.Faults = c.faults.summary()
	r.WorkersStarted = int(c.workers.started.Load())
	return r, errors.Join(append(c.faults.violations, err, violations)...)
}

// tearDown closes everything that setUp started, in the order a user would.
func (c *chaosRun) tearDown(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()

	var steps []func() error
	if c.client != nil {
		steps = append(steps, c.client.Close)
	}
	if c.workers != nil {
		steps = append(steps, func() error { return c.workers.stop(ctx) })
	}
	if c.scheduler != nil {
		steps = append(steps, c.scheduler.Stop)
	}
	if c.proxy != nil {
		steps = append(steps, c.proxy.close)
	}

	var errs []error
	for _, step := range steps {
		errs = append(errs, step())
	}
	return errors.Join(errs...)
}

//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/wait"
	"github.com/gdask/gdask/sdk/security"
)

const (
	// workersPerProcess keeps the simulators within a limit of 8,192 open files.
	workersPerProcess = 2500

	// settleTime lets the scheduler finish what an event started, so that it counts toward that event.
	settleTime   = 300 * time.Millisecond
	pollInterval = 100 * time.Millisecond
)

var errNotStarted = errors.New("the cluster did not start")

// system is a gdask executable, or a Python interpreter that has Dask.
type system struct {
	binary string
	dask   bool
}

func (s system) String() string {
	if s.dask {
		return "Dask"
	}
	return s.binary
}

// cluster is a scheduler process with its simulated workers.
type cluster struct {
	system
	options
	size  int
	table *table

	directory, token   string
	address, dashboard string
	scheduler          *exec.Cmd
	halves             [2][]*exec.Cmd // simulator processes
	client             *gdask.Client  // nil on Dask
	joinCPU            time.Duration
	joined             time.Time
}

// measure runs a benchmark, and starts the cluster first if necessary.
func (c *cluster) measure(ctx context.Context, b benchmark) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()

	if c.scheduler == nil {
		if err := c.start(ctx); err != nil {
			log, _ := os.ReadFile(c.path("log"))
			return fmt.Errorf("%w: %w\n%s", errNotStarted, err, log[max(0, len(log)-2000):])
		}
	}
	return b.run(ctx, c)
}

func (c *cluster) record(label string, t target, value float64) {
	c.table.set(row{label: label, target: t}, c.size, value)
}

func (c *cluster) path(name string) string { return filepath.Join(c.directory, name) }

// command returns a process that sees nothing of the user's own clusters, and dies with the benchmark.
func (c *cluster) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "HOME="+c.directory, "XDG_STATE_HOME="+c.directory, "XDG_CONFIG_HOME="+c.directory,
		"XDG_RUNTIME_DIR="+c.directory, "GDASK_TOKEN="+c.token)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (c *cluster) start(ctx context.Context) error {
	if err := c.startScheduler(ctx); err != nil {
		return err
	}

	var err error
	c.joinCPU, err = c.cpuOf(ctx, func() error { return c.startWorkers(ctx) })
	c.joined = time.Now()
	if err != nil || c.dask {
		return err
	}

	c.client, err = gdask.NewClient(ctx, c.address, gdask.ClientOptions{
		Security: security.Options{Token: c.token}, ReconnectTimeout: -1, Logger: hclog.NewNullLogger(),
	})
	return err
}

func (c *cluster) startScheduler(ctx context.Context) (err error) {
	if c.directory, err = os.MkdirTemp("", "scalebench"); err != nil {
		return err
	}

	log, err := os.Create(c.path("log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()

	args := []string{"scheduler", "--state-directory", c.path("state")}
	if c.dask {
		args = []string{"-m", "dask", "scheduler", "--no-dashboard"}
	} else {
		c.token = rand.Text()
	}
	args = append(args, "--host=127.0.0.1", "--port=0", "--dashboard-address=127.0.0.1:0", "--scheduler-file", c.path("scheduler.json"))

	cmd := c.command(context.WithoutCancel(ctx), c.binary, args...)
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return err
	}
	c.scheduler = cmd

	var file struct {
		Address  string
		Services struct{ Dashboard int }
	}
	err = poll(ctx, pollInterval, func() bool {
		text, _ := os.ReadFile(c.path("scheduler.json"))
		return json.Unmarshal(text, &file) == nil
	})

	c.address = file.Address
	c.dashboard = fmt.Sprint("127.0.0.1:", file.Services.Dashboard)
	if err != nil {
		return err
	}
	return wait.Sleep(ctx, settleTime)
}

func (c *cluster) startWorkers(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	var outputs []io.Reader
	for half, bounds := range [][2]int{{0, c.size / 2}, {c.size / 2, c.size}} {
		for first := bounds[0]; first < bounds[1]; first += workersPerProcess {
			spec := fmt.Sprintln(c.address, first, min(first+workersPerProcess, bounds[1]))
			cmd := c.command(context.WithoutCancel(ctx), self, simulateCommand, spec)
			cmd.Stderr = os.Stderr

			output, err := cmd.StdoutPipe()
			if err != nil {
				return err
			}
			if err := cmd.Start(); err != nil {
				return err
			}

			c.halves[half] = append(c.halves[half], cmd)
			outputs = append(outputs, output)

			stop := context.AfterFunc(ctx, func() { _ = output.Close() })
			defer stop()
		}
	}

	for _, output := range outputs {
		if _, err := fmt.Fscanln(output, new(string)); err != nil {
			return fmt.Errorf("workers did not join; raise TIMEOUT, or ulimit -Hn if it is below %d: %w",
				2*c.size, cmp.Or(ctx.Err(), err))
		}
	}
	return c.waitForWorkers(ctx, c.size)
}

func (c *cluster) close() {
	kill(slices.Concat(c.halves[0], c.halves[1])...)
	if c.scheduler != nil {
		kill(c.scheduler)
	}

	if c.client != nil {
		_ = c.client.Close() // fails, since the scheduler is gone
	}
	_ = os.RemoveAll(c.directory)
}

func kill(commands ...*exec.Cmd) {
	for _, cmd := range commands {
		_ = cmd.Process.Kill()
	}
	for _, cmd := range commands {
		_ = cmd.Wait()
	}
}

// cpuOf returns the scheduler's CPU time during an action and shortly after it.
func (c *cluster) cpuOf(ctx context.Context, action func() error) (time.Duration, error) {
	before := c.cpuTime()
	if err := action(); err != nil {
		return 0, err
	}

	err := wait.Sleep(ctx, settleTime)
	return c.cpuTime() - before, err
}

// cpuTime adds up the scheduler's threads, since the process's own total has a resolution of 10 ms.
func (c *cluster) cpuTime() (total time.Duration) {
	process := procfs.Process(c.scheduler.Process.Pid)
	for _, id := range process.ThreadIDs() {
		running, _ := process.Thread(id).SchedStat()
		total += running
	}

	if total == 0 { // the kernel keeps no statistics for threads
		stat, _ := process.Stat()
		return stat.CPUTime
	}
	return total
}

// counts is the part of the scheduler's json/counts.json that the benchmarks use.
type counts struct{ Workers, Tasks, Clients int }

func (c *cluster) waitForWorkers(ctx context.Context, n int) error {
	return c.waitForCounts(ctx, func(now counts) bool { return now.Workers == n })
}

func (c *cluster) waitForCounts(ctx context.Context, condition func(counts) bool) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.dashboard+"/json/counts.json", nil)
	if err != nil {
		return err
	}

	// The counts visit all workers, so frequent requests would distort a large cluster's results.
	interval := pollInterval * time.Duration(1+c.size/1000)

	var now counts
	err = poll(ctx, interval, func() bool {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return false // a busy scheduler may not respond
		}
		defer func() { _ = response.Body.Close() }()

		return response.StatusCode == http.StatusOK && json.NewDecoder(response.Body).Decode(&now) == nil && condition(now)
	})
	if err != nil {
		return fmt.Errorf("the scheduler still has %d workers and %d tasks: %w", now.Workers, now.Tasks, err)
	}
	return nil
}

func poll(ctx context.Context, interval time.Duration, condition func() bool) error {
	for !condition() {
		if err := wait.Sleep(ctx, interval); err != nil {
			return err
		}
	}
	return nil
}

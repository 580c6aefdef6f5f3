package bench

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/cmd/gdask/childprocess"
	"github.com/gdask/gdask/sdk/helper/sysusage"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// withBatchCluster calls f with a journaled scheduler and one worker of two threads. It
// returns the CPU time that they and the worker's commands used, from start to exit.
func (r *benchmark) withBatchCluster(f func(*processCluster) error) (seconds float64, err error) {
	c := &processCluster{}
	if c.directory, err = os.MkdirTemp("", "gdask-bench-"); err != nil {
		return 0, err
	}

	command := childprocess.Command{Executable: r.Executable, Log: r.Log}
	var w *childprocess.Process
	c.scheduler, err = command.Scheduler(r.ctx, c.directory)
	if err == nil {
		w, err = command.Worker(r.ctx, c.scheduler.Address, 2)
		c.workers = append(c.workers, w)
	}
	if err == nil {
		err = f(c)
	}

	err = errors.Join(err, c.close())
	if err != nil {
		return 0, err
	}
	return (c.scheduler.CPUTime + w.CPUTime).Seconds(), nil
}

// runCommand runs a command to completion, and returns its CPU time in seconds.
func (r *benchmark) runCommand(stdin string, name string, args ...string) (float64, error) {
	cmd := exec.CommandContext(r.ctx, name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", cmd, err, out)
	}
	return (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), nil
}

func (r *benchmark) submit(c *processCluster, tasks int, args ...string) (float64, error) {
	return r.runCommand("", r.Executable,
		slices.Concat([]string{"submit", c.scheduler.Address, fmt.Sprint("--array=1-", tasks)}, args)...)
}

// commands alternates between xargs and a batch, which both run `true` in two slots.
func (r *benchmark) commands() error {
	n := r.scaled(10_000)
	program, err := exec.LookPath("true")
	if err != nil {
		return err
	}

	metrics := []samples{
		{metric: "CPU", unit: "us/task", n: n},
		{metric: "xargs CPU", unit: "us/task", n: n},
		{metric: "CPU/xargs", unit: "%", n: n, target: "<= 115"},
	}

	return r.repeat(r.Repeats, metrics, func() ([]float64, error) {
		xargs, err := r.runCommand(strings.Repeat("1\n", n), "xargs", "-P2", "-I{}", program)
		if err != nil {
			return nil, err
		}

		var client float64
		cluster, err := r.withBatchCluster(func(c *processCluster) (err error) {
			client, err = r.submit(c, n, "--wait", "--", program)
			return err
		})

		total := client + cluster
		return []float64{total * 1e6 / float64(n), xargs * 1e6 / float64(n), 100 * total / xargs}, err
	})
}

// array measures the cost of accepting a large batch.
func (r *benchmark) array() error {
	n := r.scaled(1_000_000)
	metrics := []samples{
		{metric: "CPU", unit: "s", n: n, target: "<= 0.2"},
		{metric: "scheduler memory", unit: "MB", n: n, target: "<= 50"},
	}

	return r.repeat(r.Repeats, metrics, func() (values []float64, err error) {
		_, err = r.withBatchCluster(func(c *processCluster) error {
			before, beforeErr := c.schedulerCPU()
			client, submitErr := r.submit(c, n, "--", "sleep", "3600")
			after, afterErr := c.schedulerCPU()
			memory, memoryErr := sysusage.Footprint(c.scheduler.Pid())
			values = []float64{client + after - before, float64(memory) / 1e6}
			return errors.Join(beforeErr, submitErr, afterErr, memoryErr)
		})
		return values, err
	})
}

// commandCrashes kills the scheduler at random points of a batch. It fails unless every
// command ran exactly once.
func (r *benchmark) commandCrashes() error {
	n := max(r.scaled(1000), 100)
	kills := max(r.scaled(10), 3)
	metrics := []samples{{metric: "kills", n: n}, {metric: "not run exactly once", n: n, target: "0"}}

	return r.repeat(1, metrics, func() ([]float64, error) {
		_, err := r.withBatchCluster(func(c *processCluster) error {
			log := filepath.Join(c.directory, "runs")
			const script = `echo $GDASK_INDEX >>"$0"; echo output; sleep 0.01`
			if _, err := r.submit(c, n, "--", "sh", "-c", script, log); err != nil {
				return err
			}

			points := rand.Perm(n - 1)[:kills]
			slices.Sort(points)

			for _, started := range points {
				waitErr := r.awaitLines(log, started+1)
				restartErr := c.scheduler.Restart(r.ctx, syscall.SIGKILL, 0)
				if err := errors.Join(waitErr, restartErr); err != nil {
					return err
				}
			}

			if _, err := r.runCommand("", r.Executable, "wait", c.scheduler.Address, "1"); err != nil {
				return err
			}
			return checkRuns(log, n)
		})
		return []float64{float64(kills), 0}, err
	})
}

func (r *benchmark) awaitLines(path string, n int) error {
	deadline := time.Now().Add(2 * time.Minute)
	for time.Now().Before(deadline) {
		if data, _ := os.ReadFile(path); bytes.Count(data, []byte("\n")) >= n { // the first command creates it
			return nil
		}
		if err := wait.Sleep(r.ctx, time.Millisecond); err != nil {
			return err
		}
	}
	return fmt.Errorf("timed out waiting for %d commands to start", n)
}

func checkRuns(path string, n int) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	runs := map[string]int{}
	for index := range strings.FieldsSeq(string(data)) {
		runs[index]++
	}

	for index := 1; index <= n; index++ {
		if count := runs[fmt.Sprint(index)]; count != 1 {
			return fmt.Errorf("wrong result: command %d ran %d times", index, count)
		}
	}
	return nil
}

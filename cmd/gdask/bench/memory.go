package bench

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/shirou/gopsutil/v3/process"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/worker"
)

// heldTasks is the number of finished tasks kept in memory to measure the per-task overhead.
const heldTasks = 100_000

// stopTimeout is how long a process has to exit after SIGTERM.
const stopTimeout = 20 * time.Second

// memory measures the memory use of an idle scheduler and worker, and the scheduler's
// growth per finished task. If everything runs in this process, it measures heap growth
// per task instead, which includes the worker and client.
func (r *benchmark) memory() error {
	if !r.Processes {
		return r.measureHeap()
	}
	idle := []samples{{figure: "scheduler idle", unit: "MiB"}, {figure: "worker idle", unit: "MiB"},
		{figure: "scheduler per task", unit: "B", n: heldTasks}}
	return r.repeat(1, idle, r.measureProcesses)
}

func (r *benchmark) measureProcesses() (values []float64, err error) {
	sched, err := r.startProcess("Scheduler at:", "scheduler", "--port", "0", "--dashboard-address", "none")
	if err != nil {
		return nil, err
	}
	defer sched.stop(&err)
	for range 2 {
		w, err := r.startProcess("Worker at:", "worker", sched.address, "--nthreads", "1", "--worker-class", worker.Threadpool)
		if err != nil {
			return nil, err
		}
		defer w.stop(&err)
		if values == nil {
			values = []float64{0, float64(w.rss()) / (1 << 20)}
		}
	}
	c, err := gdask.NewClient(r.ctx, sched.address)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }() // the scheduler is about to be stopped
	before := sched.rss()
	fs := noop.Map(c, r.newArguments(heldTasks))
	if err := gdask.Wait(r.ctx, fs...); err != nil {
		return nil, err
	}
	if err := fs[len(fs)-1].Exception(r.ctx); err != nil {
		return nil, err
	}
	after, err := sched.stableRSS(r.ctx)
	if err != nil {
		return nil, err
	}
	held := float64(int64(after)-int64(before)) / heldTasks
	gdask.Release(fs...)
	values[0] = float64(before) / (1 << 20)
	return append(values, held), nil
}

func (r *benchmark) measureHeap() error {
	if err := r.startCluster(2); err != nil {
		return err
	}
	before := liveHeap()
	fs := noop.Map(r.client, r.newArguments(heldTasks))
	err := gdask.Wait(r.ctx, fs...)
	if err == nil {
		err = fs[len(fs)-1].Exception(r.ctx)
	}
	held := float64(liveHeap()-before) / heldTasks
	gdask.Release(fs...)
	if e := r.closeCluster(); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	return r.emit(samples{figure: "all per task", unit: "B", n: heldTasks, values: []float64{held}}.record(r.name, r.mode()))
}

func liveHeap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// gdaskProcess is a running `gdask scheduler` or `gdask worker`.
type gdaskProcess struct {
	cmd     *exec.Cmd
	address string
}

// startProcess starts a command and reads its address from the first line that starts
// with prefix.
func (r *benchmark) startProcess(prefix string, args ...string) (*gdaskProcess, error) {
	ctx, cancel := context.WithCancel(r.ctx)
	c := &gdaskProcess{cmd: exec.CommandContext(ctx, r.Executable, args...)}
	c.cmd.Cancel = func() error { cancel(); return c.cmd.Process.Signal(syscall.SIGTERM) }
	c.cmd.WaitDelay = stopTimeout
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if rest, ok := strings.CutPrefix(lines.Text(), prefix); ok {
			c.address = strings.TrimSpace(rest)
			return c, nil
		}
	}
	err = fmt.Errorf("gdask %s did not print %q", strings.Join(args, " "), prefix)
	c.stop(&err)
	return nil, err
}

// stop terminates the process. On failure it sets *err, unless *err is already non-nil.
func (c *gdaskProcess) stop(err *error) {
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	if e := c.cmd.Wait(); e != nil && *err == nil {
		*err = fmt.Errorf("%s: %w", strings.Join(c.cmd.Args, " "), e)
	}
}

// stableRSS returns the resident memory once it has changed by less than 1% for two
// seconds. An idle scheduler releases memory after a delay.
func (c *gdaskProcess) stableRSS(ctx context.Context) (uint64, error) {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	last := c.rss()
	for unchanged := 0; unchanged < 4; {
		select {
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		case <-tick.C:
		}
		now := c.rss()
		if unchanged++; max(now, last)-min(now, last) > last/100 {
			unchanged, last = 0, now
		}
	}
	return last, nil
}

// rss returns the resident memory in bytes, or 0 if the process has exited.
func (c *gdaskProcess) rss() uint64 {
	p, err := process.NewProcess(int32(c.cmd.Process.Pid))
	if err != nil {
		return 0
	}
	m, err := p.MemoryInfo()
	if err != nil {
		return 0
	}
	return m.RSS
}

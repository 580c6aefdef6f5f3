// Package childprocess runs gdask schedulers and workers as child processes, for the
// bench and chaos commands.
package childprocess

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/wait"
)

// timeout is how long a process has to start, and to exit after a signal.
const timeout = 2 * time.Minute

// Process is a running `gdask scheduler` or `gdask worker`. It is not safe for concurrent use.
type Process struct {
	// Address is the address that the process printed at startup.
	Address string

	// CPUTime is the time used by the processes that have exited, and by their children.
	CPUTime time.Duration

	template Command
	cmd      *exec.Cmd // nil while stopped
}

// Command describes how to start a process.
type Command struct {
	Executable string    // path of the gdask command
	Env        []string  // added to this process's environment
	Log        io.Writer // receives standard error; nil discards it
	Attributes *syscall.SysProcAttr

	prefix string // of the output line that has the address
	args   []string
}

// Scheduler starts a scheduler on a free loopback port, with its journal in stateDirectory.
// If stateDirectory is empty, it has no journal.
func (c Command) Scheduler(ctx context.Context, stateDirectory string) (*Process, error) {
	c.prefix = "Scheduler at:"
	c.args = []string{"scheduler", "--host=127.0.0.1", "--dashboard-address=none", "--log-level=error"}
	c.Env = append([]string{fmt.Sprint("GDASK_SCHEDULER__JOURNAL=", stateDirectory != "")}, c.Env...)
	if stateDirectory != "" {
		c.Env = append(c.Env, "GDASK_SCHEDULER__STATE_DIRECTORY="+stateDirectory)
	}

	p := &Process{template: c}
	return p, p.start(ctx, "--port=0")
}

// Worker starts a worker that runs its tasks in its own process.
func (c Command) Worker(ctx context.Context, scheduler string, threads int) (*Process, error) {
	c.prefix = "Worker at:"
	c.args = []string{
		"worker", scheduler, fmt.Sprint("--nthreads=", threads), "--worker-class=threadpool", "--log-level=error",
	}

	p := &Process{template: c}
	return p, p.start(ctx)
}

// start starts the process and waits until it has printed its address.
func (p *Process) start(ctx context.Context, more ...string) error {
	c := &p.template
	cmd := exec.Command(c.Executable, slices.Concat(c.args, more)...) //nolint:noctx // Stop shuts it down gracefully
	cmd.Env = append(os.Environ(), c.Env...)
	cmd.Stderr = c.Log
	cmd.SysProcAttr = c.Attributes
	cmd.WaitDelay = time.Second

	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	stopKill := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	defer stopKill()

	lines := bufio.NewScanner(out)
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), c.prefix); ok {
			p.Address = strings.TrimSpace(rest)
			p.cmd = cmd
			return nil
		}
	}

	err = cmd.Wait()
	return fmt.Errorf("%s did not print %q: %w", cmd, c.prefix, errors.Join(err, context.Cause(ctx)))
}

// Pid returns the process ID. The process must be running.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Stop terminates the process, if it is running, and waits for it to exit.
func (p *Process) Stop() error { return p.signal(syscall.SIGTERM)() }

// signal sends s to the process. The returned function waits for it to exit, and fails
// unless the exit is the expected response to s.
func (p *Process) signal(s syscall.Signal) (exited func() error) {
	cmd := p.cmd
	p.cmd = nil
	if cmd == nil {
		return func() error { return nil }
	}
	_ = cmd.Process.Signal(s) // if it has exited already, Wait reports how

	return func() error {
		killTimer := time.AfterFunc(timeout, func() { _ = cmd.Process.Kill() })
		defer killTimer.Stop()

		err := cmd.Wait()
		if state := cmd.ProcessState; state != nil {
			p.CPUTime += state.UserTime() + state.SystemTime()
		}
		if err == nil || (s == syscall.SIGKILL && !cmd.ProcessState.Exited()) {
			return nil
		}
		return fmt.Errorf("%s: %w", cmd, err)
	}
}

// Restart sends s to a scheduler and starts another at the same address after the delay.
// It does not wait for the first to exit, since the second has to do that itself.
func (p *Process) Restart(ctx context.Context, s syscall.Signal, delay time.Duration) error {
	exited := p.signal(s)
	done := make(chan error)
	go func() { done <- exited() }()

	err := wait.Sleep(ctx, delay)
	if err == nil {
		port := p.Address[strings.LastIndex(p.Address, ":")+1:]
		err = p.start(ctx, "--port="+port)
	}
	return errors.Join(err, <-done)
}

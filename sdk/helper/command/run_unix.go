//go:build unix

package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/units"
	"github.com/gdask/gdask/sdk/internal/childexit"
	"github.com/gdask/gdask/sdk/task"
	"github.com/gdask/gdask/sdk/wire"
)

const bufferSize = 64 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// Run runs a command, and returns once no process of its session is left. Those that outlive
// the command are awaited or killed; see [GracePeriodEnv]. A failure is an *[Error], or wraps task.ErrReschedule.
//
// When ctx is done, the session receives SIGTERM, and SIGKILL 10 seconds later. Run then
// returns the context's error, whatever the command's exit code.
func (r *Runner) Run(ctx context.Context, c *Command) error {
	runtime.Gosched()      // a series of short commands never blocks; see rawPoll
	runtime.LockOSThread() // Linux sends the parent-death signal when the forking thread exits
	defer runtime.UnlockOSThread()

	if err := ctx.Err(); err != nil {
		return err
	}

	grace, err := c.gracePeriod()
	if err != nil {
		return CannotStart(err)
	}

	p := &running{polled: [3]unix.PollFd{{Fd: -1}, {Fd: -1}, {Fd: -1}}, writers: [2]io.Writer{c.Out, c.Err}}
	defer func() { closeAll(p.files...) }()

	slot := r.guard.reserve()
	release := sync.OnceFunc(func() { r.guard.release(slot) })
	defer release()

	oomKills := r.recentOOMKills()
	p.sentinelDeaths = r.shutdown.sentinel.arm()
	p.startedAt = time.Now()

	if err := p.start(c); err != nil {
		return CannotStart(err)
	}

	r.guard.set(slot, p.pid)
	if c.Started != nil {
		c.Started()
	}

	stopWatching := context.AfterFunc(ctx, func() { p.terminate(cmp.Or(r.killDelay, killDelay)) })
	defer stopWatching()

	status, err := p.wait()
	exitCode := status.ExitStatus()
	if status.Signaled() {
		exitCode = 128 + int(status.Signal())
	}

	// A shell reports the signal that killed its child as an exit code.
	outOfMemory := exitCode == 128+int(unix.SIGKILL) && childexit.CountOOMKills() > oomKills
	cutShort := r.finishSession(ctx, p, c, grace)
	release() // the ID may be reused while the result is held

	switch {
	case p.isTerminated() && ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("cannot wait for the command: %w", err)
	case r.shutdown.interrupted(ctx, p, exitCode, cmp.Or(r.killDelay, killDelay)):
		return ErrInterrupted
	}

	if err := c.checkSlurmCalls(accessTime); err != nil {
		return err
	}

	unfinished := cmp.Or(p.checkPreemption(ctx, c), cutShort)
	switch {
	case errors.Is(unfinished, task.ErrReschedule):
		return unfinished
	case exitCode != 0:
		c.Report.OutOfMemory = outOfMemory
		return p.exitError(status, exitCode, outOfMemory)
	}
	return unfinished
}

func (c *Command) gracePeriod() (time.Duration, error) {
	text := c.Env[GracePeriodEnv]
	if text == "" {
		return defaultGracePeriod, nil
	}

	grace, err := units.ParseDuration(text)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", GracePeriodEnv, err)
	}
	return grace, nil
}

// finishSession waits for the processes that outlived a command, and reads the remaining output. It returns an
// error if it has killed some that the command's spec does not give up.
func (r *Runner) finishSession(ctx context.Context, p *running, c *Command, grace time.Duration) error {
	var killed map[int]member
	if mayHaveMembers(p.pid, time.Since(p.startedAt)) {
		killed = r.finishBackground(ctx, p, c, grace)
	}
	p.awaitTermination()

	// A daemon that left the session may write forever, so read no more than a pipe can hold.
	for range (1 << 20) / bufferSize {
		if !p.copyOutput(0) {
			break
		}
	}

	c.Report.PeakMemory = p.peakMemory
	if len(killed) == 0 {
		return nil
	}

	text := wire.KilledLeftovers + " that outlived the command (" + listNames(killed) + ")"
	if c.Env[GracePeriodEnv] != "" {
		c.Warn(text)
		return nil
	}

	text += `; have the script "wait" for them, or if they may be killed, pass --grace-period or set ` + GracePeriodEnv + " for the command"
	_, _ = fmt.Fprintln(c.Err, "gdask:", text)
	return &Error{ExitCode: 1, Status: "unfinished", Detail: shorten(text)}
}

// accessTime returns the zero time if a file is gone.
func accessTime(path string) time.Time {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return time.Time{}
	}
	return time.Unix(st.Atim.Unix())
}

func (p *running) exitError(status unix.WaitStatus, exitCode int, outOfMemory bool) *Error {
	e := &Error{ExitCode: exitCode, Status: fmt.Sprint("exit code ", exitCode), Detail: tail(p.stderrTail()).lastLine()}
	if signal := status.Signal(); status.Signaled() {
		e.Status = "signal " + cmp.Or(strings.TrimPrefix(unix.SignalName(signal), "SIG"), fmt.Sprint(int(signal)))
	}

	if outOfMemory {
		e.Status += ", "
		if time.Since(p.startedAt) > childexit.OOMWindow { // the kill may have hit another process long ago
			e.Status += "probably "
		}
		e.Status += "out of memory"
	}
	return e
}

// Close releases the runner's resources.
func (r *Runner) Close() {
	r.guard.close()
	r.shutdown.sentinel.close()
}

// exited is the index in running.polled of the file that is ready once the command has exited.
const exited = 2

// running is the state of one command.
type running struct {
	pid        int            // also the ID of its session and process group
	polled     [3]unix.PollFd // stdout, stderr and exited; -1 if absent
	writers    [2]io.Writer
	files      []int // to close at the end
	stderr     tail
	stderrFile string
	stderrInfo os.FileInfo // of stderrFile, before the command started

	startedAt      time.Time
	sentinelDeaths int  // before it started
	stepCancelled  bool // see checkPreemption
	peakMemory     int64

	mu     sync.Mutex
	killer *time.Timer // set once the session has received SIGTERM
	gone   bool        // the session is empty, so its ID may be reused
}

func closeAll(files ...int) {
	for _, fd := range files {
		_ = unix.Close(fd)
	}
}

// wait copies the command's output until it has exited.
func (p *running) wait() (unix.WaitStatus, error) {
	rawPoll(p.polled[exited])
	for p.polled[exited].Revents == 0 {
		p.copyOutput(-1)
	}
	p.polled[exited].Fd = -1

	var usage unix.Rusage
	status, err := reap(p.pid, &usage)
	p.peakMemory = peakMemory(&usage)
	return status, err
}

func reap(pid int, usage *unix.Rusage) (status unix.WaitStatus, err error) {
	for {
		_, err = unix.Wait4(pid, &status, 0, usage)
		if !errors.Is(err, unix.EINTR) {
			return status, err
		}
	}
}

// peakMemory returns a child's Report.PeakMemory. A child inherits the peak of this process, so only
// a larger value is certainly its own. The margin is for the kernel's inexact counters.
func peakMemory(child *unix.Rusage) int64 {
	size := int64(child.Maxrss) // it has 32 bits on some platforms
	if runtime.GOOS != "darwin" {
		size <<= 10
	}

	var own unix.Rusage
	if size < MinExactMemory || (unix.Getrusage(unix.RUSAGE_SELF, &own) == nil && child.Maxrss > own.Maxrss+own.Maxrss/8) {
		return size
	}
	return 0
}

// copyOutput waits up to timeout milliseconds for output or the command's exit. It reads once
// from each pipe that is ready, and reports whether it got anything.
func (p *running) copyOutput(timeout int) (copied bool) {
	if _, err := unix.Poll(p.polled[:], timeout); err != nil {
		return true // interrupted, so there may be more
	}

	for i, w := range p.writers {
		if p.polled[i].Revents == 0 {
			continue
		}

		buffer := buffers.Get().(*[bufferSize]byte)
		if n, _ := unix.Read(int(p.polled[i].Fd), buffer[:]); n > 0 {
			_, _ = w.Write(buffer[:n])

			copied = true
			p.stepCancelled = p.stepCancelled || reportsCancelledStep(buffer[:n])
			if i == 1 {
				p.stderr.add(buffer[:n])
			}
		}
		buffers.Put(buffer)
	}

	return copied
}

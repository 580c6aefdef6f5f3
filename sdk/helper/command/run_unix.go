//go:build unix

package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/retry"
	"github.com/gdask/gdask/sdk/internal/childexit"
)

const bufferSize = 64 << 10

var buffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// Run runs a command, and returns once no process of its group is left. Those that remain
// when the command exits are killed. A failure is an *[Error].
//
// When ctx is done, the group receives SIGTERM, and SIGKILL 10 seconds later. Run then
// returns the context's error, whatever the command's exit code.
func (r *Runner) Run(ctx context.Context, c *Command) error {
	runtime.Gosched()      // a series of short commands never blocks; see rawPoll
	runtime.LockOSThread() // Linux sends the parent-death signal when the forking thread exits
	defer runtime.UnlockOSThread()

	if err := ctx.Err(); err != nil {
		return err
	}

	p := &running{polled: [3]unix.PollFd{{Fd: -1}, {Fd: -1}, {Fd: -1}}, writers: [2]io.Writer{c.Out, c.Err}}
	defer p.closeFiles()

	slot := r.guard.reserve()
	oomKills := r.recentOOMKills()
	started := time.Now()
	defer r.guard.release(slot)

	if err := p.start(c); err != nil {
		return CannotStart(err)
	}

	r.guard.set(slot, p.pid)
	if c.Started != nil {
		c.Started()
	}

	stopWatching := context.AfterFunc(ctx, func() { p.terminate(cmp.Or(r.grace, gracePeriod)) })
	defer stopWatching()

	status, terminated, err := p.wait()
	switch {
	case terminated:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("cannot wait for the command: %w", err)
	case status.Exited() && status.ExitStatus() == 0:
		return nil
	}

	e := &Error{
		ExitCode: status.ExitStatus(),
		Status:   fmt.Sprint("exit code ", status.ExitStatus()),
		Detail:   p.lastErrorLine(),
	}

	signal := status.Signal()
	if status.Signaled() {
		e.ExitCode = 128 + int(signal)
		e.Status = "signal " + cmp.Or(strings.TrimPrefix(unix.SignalName(signal), "SIG"), fmt.Sprint(int(signal)))

		if signal == unix.SIGKILL && childexit.CountOOMKills() > oomKills {
			e.Status += ", "
			if time.Since(started) > childexit.OOMWindow { // the kill may have hit another process long ago
				e.Status += "probably "
			}
			e.Status += "out of memory"
		}
	}

	return e
}

// Close releases the runner's resources.
func (r *Runner) Close() { r.guard.close() }

// exited is the index in running.polled of the file that is ready once the command has exited.
const exited = 2

// running is the state of one command.
type running struct {
	pid        int            // also the ID of the process group
	polled     [3]unix.PollFd // stdout, stderr and exited; -1 if absent
	writers    [2]io.Writer
	files      []int // to close at the end
	stderr     tail
	stderrFile string

	mu     sync.Mutex
	killer *time.Timer // set once the group has received SIGTERM
	reaped bool        // the PID may have been reused
}

func (p *running) closeFiles() {
	for _, fd := range p.files {
		_ = unix.Close(fd)
	}
}

// terminate asks the group to exit, and kills it after the grace period.
func (p *running) terminate(grace time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.reaped {
		return
	}

	p.signal(unix.SIGTERM)
	p.signal(unix.SIGCONT) // a stopped process would not handle it

	p.killer = time.AfterFunc(grace, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.reaped {
			p.signal(unix.SIGKILL)
		}
	})
}

// signal sends a signal to the group, and to the command if it has moved to another one.
func (p *running) signal(signal syscall.Signal) {
	_ = unix.Kill(-p.pid, signal) // fails if nothing is left
	if group, err := unix.Getpgid(p.pid); err == nil && group != p.pid {
		_ = unix.Kill(p.pid, signal)
	}
}

// wait copies the command's output until its group is gone. It sends signals only before it
// reaps the command, because until then no other group can have the same ID.
func (p *running) wait() (status unix.WaitStatus, terminated bool, err error) {
	rawPoll(p.polled[exited])
	for p.polled[exited].Revents == 0 {
		p.copyOutput(-1)
	}

	p.polled[exited].Fd = -1

	p.mu.Lock()
	terminated = p.killer != nil
	if terminated {
		p.mu.Unlock()
		p.awaitGroup() // a shell exits immediately, but its children get the grace period too
		p.mu.Lock()
		p.killer.Stop()
	}

	_ = unix.Kill(-p.pid, unix.SIGKILL)
	p.reaped = true
	p.mu.Unlock()

	for {
		_, err = unix.Wait4(p.pid, &status, 0, nil)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}

	p.awaitGroup()

	// A daemon that left the group may write forever, so read no more than a pipe can hold.
	for range (1 << 20) / bufferSize {
		if !p.copyOutput(0) {
			break
		}
	}

	return status, terminated, err
}

// groupBackoff is the delay between checks for live processes in the group.
var groupBackoff = retry.Policy{Initial: time.Millisecond, Max: 200 * time.Millisecond}

// awaitGroup copies output until the group has no live process.
func (p *running) awaitGroup() {
	for attempt := 0; unix.Kill(-p.pid, 0) == nil && hasLiveMember(p.pid); attempt++ {
		end := time.Now().Add(groupBackoff.Delay(attempt))
		for time.Now().Before(end) {
			p.copyOutput(max(1, int(time.Until(end).Milliseconds())))
		}
	}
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
			if i == 1 {
				p.stderr.add(buffer[:n])
			}
		}
		buffers.Put(buffer)
	}

	return copied
}

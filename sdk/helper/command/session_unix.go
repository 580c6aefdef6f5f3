//go:build unix

package command

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/retry"
)

// sessionBackoff is the delay between searches for a session's processes.
var sessionBackoff = retry.Policy{Initial: time.Millisecond, Max: 200 * time.Millisecond}

// inSession reports whether a process belongs to the session and can be signalled.
func inSession(pid, session int) bool {
	id, err := unix.Getsid(pid)
	return err == nil && id == session && unix.Kill(pid, 0) == nil
}

// terminate asks the session to exit, and kills it after the delay.
func (p *running) terminate(delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.gone || p.killer != nil {
		return
	}

	p.signal(unix.SIGTERM, unix.SIGCONT) // a stopped process would not handle the first
	p.killer = time.AfterFunc(delay, func() {
		p.mu.Lock()
		defer p.mu.Unlock()

		if !p.gone {
			p.signal(unix.SIGKILL)
			p.killer.Reset(time.Second) // for a group that was created during the search
		}
	})
}

func (p *running) isTerminated() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.killer != nil
}

// signal sends signals to each process group of the session. The command's own is first, or a
// script could continue with its next step when the current one dies.
func (p *running) signal(signals ...syscall.Signal) {
	signalled := map[int]bool{}
	send := func(group int) {
		signalled[group] = true
		for _, signal := range signals {
			_ = unix.Kill(-group, signal) // fails if nothing is left
		}
	}

	send(p.pid)
	for pid := range listMembers(p.pid) {
		group, err := unix.Getpgid(pid)
		if err == nil && !signalled[group] {
			send(group)
		}
	}
}

// awaitTermination waits for a terminated session to be empty, and prevents further signals.
func (p *running) awaitTermination() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.killer != nil {
		p.mu.Unlock()
		p.awaitSession(func(map[int]member) bool { return false })
		p.mu.Lock()
		p.killer.Stop()
	}
	p.gone = true
}

// awaitSession copies output until the session is empty or stop returns true. It returns the remaining members.
func (p *running) awaitSession(stop func(map[int]member) bool) map[int]member {
	for attempt := 0; ; attempt++ {
		members := listMembers(p.pid)
		if len(members) == 0 {
			members = listMembers(p.pid) // the last one may have forked and exited during the search
		}

		// If the command's own peak is unknown, it may exceed those of the members.
		if p.peakMemory > 0 {
			for _, m := range members {
				p.peakMemory = max(p.peakMemory, m.peakMemory)
			}
		}

		if len(members) == 0 || stop(members) {
			return members
		}

		end := time.Now().Add(sessionBackoff.Delay(attempt))
		for time.Now().Before(end) {
			p.copyOutput(max(1, int(time.Until(end).Milliseconds())))
		}
	}
}

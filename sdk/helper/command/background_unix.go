//go:build unix

package command

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/textutil"
	"github.com/gdask/gdask/sdk/internal/awake"
)

// Processes that outlive their command are stopped after a grace period, except for readers of pipes.
// Those are doing the command's work, like the filter in `> >(gzip >out)`, and exit at the end of their input.
const (
	defaultGracePeriod = 10 * time.Second
	minGracePeriod     = 250 * time.Millisecond // a filter that was just forked still holds both ends of its pipe

	maxDrainTime = time.Hour
	minDrainTime = 2 * time.Second // after the grace period, which may be what ends a reader's input
)

// A member is a live process in a command's session.
type member struct {
	name       string
	parent     int
	peakMemory int64 // 0 if the system does not provide it
}

// finishBackground waits for the processes that outlived the command, and returns those that it killed.
func (r *Runner) finishBackground(ctx context.Context, p *running, c *Command, grace time.Duration) map[int]member {
	// The command met its time limit, which now only shortens the wait.
	if c.TimeLimit != nil {
		c.TimeLimit.PauseTimeLimit()
		defer c.TimeLimit.ResumeTimeLimit()
	}

	limit := maxDrainTime
	if deadline, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(deadline))
		limit = min(limit, time.Until(deadline))
	}
	grace = max(grace, minGracePeriod)
	limit = max(limit, grace+minDrainTime)

	s := stopper{killDelay: cmp.Or(r.killDelay, killDelay), signalledAt: map[int]time.Duration{}, killed: map[int]member{}}
	clock := awake.Start()
	announced := false

	remaining := p.awaitSession(func(members map[int]member) bool {
		elapsed := clock.Elapsed()
		if elapsed >= limit || p.isTerminated() {
			return true
		}

		if elapsed >= grace {
			s.stopAllButReaders(members, elapsed)
		}
		if elapsed >= grace+minDrainTime && len(members) > len(s.signalledAt) && !announced {
			announced = true
			_, _ = fmt.Fprintf(c.Err, "gdask: the command has exited; waiting up to %v for its background processes: %s\n",
				limit.Round(time.Second), listNames(members))
		}
		return false
	})

	if len(remaining) > 0 && !p.isTerminated() {
		maps.Copy(s.killed, remaining)
		p.terminate(s.killDelay)
		p.awaitTermination()
	}
	return s.killed
}

// A stopper stops processes one by one, since they share their process group with readers.
type stopper struct {
	killDelay   time.Duration
	suspects    map[int]bool          // not readers in the previous search
	signalledAt map[int]time.Duration // when each live process got SIGTERM
	killed      map[int]member        // all that got SIGTERM
}

// stopAllButReaders takes the result of each search of the session.
func (s *stopper) stopAllButReaders(members map[int]member, now time.Duration) {
	for pid, at := range s.signalledAt {
		if _, alive := members[pid]; !alive {
			delete(s.signalledAt, pid) // the ID may be reused
		} else if now-at >= s.killDelay {
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}

	readers := findReaders(members)
	suspects := map[int]bool{}
	var due []int
	for pid, m := range members {
		_, signalled := s.signalledAt[pid]
		_, cleaningUp := s.signalledAt[m.parent]
		suspects[pid] = !readers[node{pid: pid}] && !signalled && !cleaningUp

		// One search is not proof, because a reader closes its pipe just before it exits.
		if suspects[pid] && s.suspects[pid] {
			due = append(due, pid)
			s.signalledAt[pid] = now
			s.killed[pid] = m
		}
	}
	s.suspects = suspects

	// Without SIGSTOP, a script could continue with its next step when the current one dies.
	for _, signal := range []unix.Signal{unix.SIGSTOP, unix.SIGTERM, unix.SIGCONT} {
		for _, pid := range due {
			_ = unix.Kill(pid, signal)
		}
	}
}

// A node is a process or a pipe.
type node struct {
	pid  int
	pipe string
}

// A flow leads from each process to its children and the pipes that it can write, and from each pipe to its readers.
type flow map[node][]node

// mark adds a node, and all that it leads to, to a set.
func (f flow) mark(n node, set map[node]bool) {
	if set[n] {
		return
	}

	set[n] = true
	for _, next := range f[n] {
		f.mark(next, set)
	}
}

// findReaders returns the members whose input has ended, or will once the other members are gone, and all that they
// lead to. A pipe does not count if its reader keeps it open, as a server does with those to itself and its children.
func findReaders(members map[int]member) map[node]bool {
	f := flow{}
	inputs := map[node][]node{}
	for pid, m := range members {
		process, parent := node{pid: pid}, node{pid: m.parent}
		f[parent] = append(f[parent], process)

		for pipe, writable := range openPipes(pid) {
			if end := (node{pipe: pipe}); writable {
				f[process] = append(f[process], end)
			} else {
				f[end] = append(f[end], process)
				inputs[process] = append(inputs[process], end)
			}
		}
	}

	readers := map[node]bool{}
	for process, pipes := range inputs {
		downstream := map[node]bool{}
		f.mark(process, downstream)
		if slices.ContainsFunc(pipes, func(pipe node) bool { return !downstream[pipe] }) {
			maps.Copy(readers, downstream)
		}
	}
	return readers
}

// listNames leaves room for the rest of a warning.
func listNames(members map[int]member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.name)
	}

	slices.Sort(names)
	return textutil.Shorten(strings.Join(slices.Compact(names), ", "), maxDetail/3)
}

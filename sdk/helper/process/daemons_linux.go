package process

import (
	"crypto/rand"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gdask/gdask/sdk/helper/procfs"
)

// A descendant that starts a new session leaves the child's process group and is
// reparented when its parent exits. It still inherits the environment, so we find it by
// an environment variable holding an ID unique to each child.

// searchTimeout limits how long cleanup after a child's exit waits for the search, which
// can block on a process stuck in a driver.
const searchTimeout = 5 * time.Second

// newDescendantID returns a unique DescendantEnv value for a new child.
func newDescendantID() string { return rand.Text() }

// killDescendants kills every other process that has id in its environment.
func killDescendants(id string) {
	if id == "" {
		return
	}
	select {
	case <-daemons.kill(id):
	case <-time.After(searchTimeout):
	}
}

// killGroupMembers kills the other processes in the group that the caller leads. They may
// have been started with an environment that lacks the ID.
func killGroupMembers() {
	self := os.Getpid()

	// If gdask did not start this process, a shell may have put unrelated processes in its group.
	if syscall.Getpgrp() != self || os.Getenv(DescendantEnv) == "" {
		return
	}

	for _, pid := range procfs.PIDs() {
		group, err := syscall.Getpgid(pid)
		if err == nil && group == self && pid != self {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// daemons batches the searches for children that exit at the same time.
var daemons descendantSearches

type descendantSearches struct {
	running sync.Mutex // held during a search
	mu      sync.Mutex // guards next
	next    *descendantSearch
}

// descendantSearch is a single search for processes with any of the given IDs.
type descendantSearch struct {
	ids  map[string]bool
	done chan struct{}
}

// kill adds id to the next search and returns a channel that is closed when the search
// completes.
func (d *descendantSearches) kill(id string) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.next == nil {
		d.next = &descendantSearch{ids: map[string]bool{}, done: make(chan struct{})}
		go d.run() // exits when the search completes
	}

	d.next.ids[id] = true
	return d.next.done
}

func (d *descendantSearches) run() {
	d.running.Lock()
	defer d.running.Unlock()

	d.mu.Lock()
	s := d.next
	d.next = nil
	d.mu.Unlock()
	defer close(s.done)

	const rounds = 10 // a process may have forked during the previous round
	deadline := time.Now().Add(searchTimeout)
	for n := 0; n < rounds && time.Now().Before(deadline); {
		found, starting := s.killAll()
		switch {
		case found:
			n++
		case starting:
			<-time.After(startingDelay)
		default:
			return
		}
	}
}

// startingDelay is how long a search waits for processes whose environment is not yet visible.
const startingDelay = 5 * time.Millisecond

// killAll scans all processes once. It reports whether it killed any, and whether any
// could not be classified yet.
func (s *descendantSearch) killAll() (found, starting bool) {
	for _, pid := range procfs.PIDs() {
		if pid == os.Getpid() {
			continue
		}
		if id, empty := descendantID(pid); !s.ids[id] {
			starting = starting || (empty && isStarting(pid))
			continue
		}

		p, err := os.FindProcess(pid) // the handle is immune to PID reuse
		if err != nil {
			continue
		}

		if id, _ := descendantID(pid); !s.ids[id] {
			starting = true // it exited or is in the middle of an exec
		} else if p.Kill() == nil {
			found = true
		}
		_ = p.Release()
	}

	return found, starting
}

// isStarting reports whether a process with an empty environment is in the middle of an
// exec. During that window, which can be long on a busy machine, Linux shows no
// environment and reports env_end as 0. The same is true of kernel threads, but they have
// no memory.
func isStarting(pid int) bool {
	stat, err := procfs.Process(pid).Stat()
	if err != nil || !stat.HasMemory {
		return false
	}
	if stat.InExec {
		return true
	}

	_, empty := descendantID(pid)
	return !empty // the environment has appeared since the first read
}

// descendantID returns the ID in a process's environment, or "" if it has none, has
// exited or belongs to another user. empty reports whether the whole environment is
// empty.
func descendantID(pid int) (id string, empty bool) {
	environ, err := procfs.Process(pid).Environ()
	if err != nil {
		return "", false
	}

	for _, variable := range environ {
		if id, ok := strings.CutPrefix(variable, DescendantEnv+"="); ok {
			return id, false
		}
	}
	return "", len(environ) == 0
}

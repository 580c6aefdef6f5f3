//go:build unix

package process

import (
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// KillOwnGroup kills the calling child process and all of its descendants. It does
// nothing unless the caller is the process group leader, since the group could otherwise
// contain unrelated processes.
func KillOwnGroup() {
	if unix.Getpgrp() == os.Getpid() {
		killDependents()
		killDescendants(os.Getenv(DescendantEnv))
		_ = unix.Kill(0, unix.SIGKILL)
	}
}

// killDependents kills the children that were started with EndWithGroup, and their descendants.
func killDependents() {
	var searches sync.WaitGroup
	for child := range dependents.Range {
		if p, ok := child.(*Process); ok {
			p.Kill()
			searches.Go(func() { killDescendants(p.descendantID) })
		}
	}
	searches.Wait()
}

// KillDaemons kills the caller's descendants, including those in separate sessions. It is
// for child processes whose parent may have exited. See [Command].EndDaemons.
func KillDaemons() {
	killGroupMembers()
	killDescendants(os.Getenv(DescendantEnv))
}

// nameProcess sets the name shown by ps and top.
func nameProcess(argv0 string) {
	_ = os.WriteFile("/proc/self/comm", []byte(filepath.Base(argv0)), 0)
}

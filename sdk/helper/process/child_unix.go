//go:build unix

package process

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// KillOwnGroup kills the calling child process and all of its descendants. It does
// nothing unless the caller is the process group leader, since the group could otherwise
// contain unrelated processes.
func KillOwnGroup() {
	if unix.Getpgrp() == os.Getpid() {
		KillDaemons()
		_ = unix.Kill(0, unix.SIGKILL)
	}
}

// KillDaemons kills the caller's descendants that run in separate sessions. It is for
// child processes whose parent may have exited. See [Command].EndDaemons.
func KillDaemons() { killDescendants(os.Getenv(DescendantEnv)) }

// nameProcess sets the name shown by ps and top.
func nameProcess(argv0 string) {
	_ = os.WriteFile("/proc/self/comm", []byte(filepath.Base(argv0)), 0)
}

//go:build unix

package lifeline

import (
	"os"
	"os/exec"
	"syscall"
)

// awaitExit starts every cleanup script. It ignores the signals that a service manager sends
// to all of a worker's processes.
const awaitExit = `trap '' HUP INT TERM; read -r _; `

// StartCleanup starts a shell that sleeps until this process exits, even if it is killed, and
// then runs script in the root directory. The script gets files as descriptors 3 and up, name
// as $0, and args as $1 and up. The returned function runs it early and waits for it.
func StartCleanup(name, script string, files []*os.File, args ...string) (run func(), err error) {
	shell := exec.Command("/bin/sh", "-c", awaitExit+script, name) //nolint:noctx // must outlive this process
	shell.Args = append(shell.Args, args...)
	shell.Dir = "/"
	shell.ExtraFiles = files

	// A separate process group and a bare environment keep it from being killed along with
	// the worker's descendants.
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Env = []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}

	pipe, err := shell.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := shell.Start(); err != nil {
		return nil, err
	}

	return func() {
		_ = pipe.Close()
		_ = shell.Wait() // cleanup is best effort
	}, nil
}

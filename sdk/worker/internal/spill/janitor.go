package spill

import (
	"io"
	"os"
	"os/exec"
	"sync"
)

// A janitor is a shell that removes the spill directory when this process exits, even if
// it is killed. It starts with the first file, so that workers that never spill do not
// pay for it. If it cannot start, the next worker on the machine removes the directory.
type janitor struct {
	mu      sync.Mutex
	enabled bool      // close will be called
	dir     string    // "" until the directory exists
	shell   *exec.Cmd // nil unless it is running
	pipe    io.Closer // the shell waits for it to close
}

// enable allows the janitor to start. The caller must call close.
func (j *janitor) enable() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.enabled = true
	j.startLocked()
}

// watch sets the directory to remove.
func (j *janitor) watch(dir string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.dir = dir
	j.startLocked()
}

func (j *janitor) startLocked() {
	if !j.enabled || j.dir == "" {
		return
	}

	shell := exec.Command("/bin/sh", "-c", `read -r _; exec rm -rf -- "$1"`, "gdask-spill-janitor", j.dir) //nolint:noctx // must outlive this process

	// A separate process group and a bare environment keep it from being killed along with the worker's descendants.
	shell.Env = []string{"PATH=/usr/bin:/bin:" + os.Getenv("PATH")}
	shell.SysProcAttr = ownProcessGroup()

	if pipe, err := shell.StdinPipe(); err == nil && shell.Start() == nil {
		j.shell = shell
		j.pipe = pipe
	}
}

// close has the janitor remove the directory, and waits for it to exit.
func (j *janitor) close() {
	j.mu.Lock()
	shell := j.shell
	pipe := j.pipe
	j.enabled = false
	j.shell = nil
	j.mu.Unlock()

	if shell != nil {
		_ = pipe.Close()
		_ = shell.Wait() // anything left is removed with the worker's directory
	}
}

package spill

import (
	"path/filepath"
	"sync"

	"github.com/gdask/gdask/sdk/helper/lifeline"
)

// A janitor is a shell that removes the spill directory when this process exits, even if
// it is killed. It starts with the first file, so that workers that never spill do not
// pay for it. If it cannot start, the next worker on the machine removes the directory.
type janitor struct {
	mu      sync.Mutex
	enabled bool   // close will be called
	dir     string // "" until the directory exists
	cleanup func() // nil unless the shell is running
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

	dir, err := filepath.Abs(j.dir) // the shell has another working directory
	if err != nil {
		return
	}
	j.cleanup, _ = lifeline.StartCleanup("gdask-spill-janitor", `exec rm -rf -- "$1"`, nil, dir)
}

// close has the janitor remove the directory, and waits for it to exit.
func (j *janitor) close() {
	j.mu.Lock()
	cleanup := j.cleanup
	j.cleanup = nil
	j.enabled = false
	j.mu.Unlock()

	if cleanup != nil {
		cleanup() // anything left is removed with the worker's directory
	}
}

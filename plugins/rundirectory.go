package plugins

import (
	"sync"

	"github.com/gdask/gdask/sdk/helper/process"
)

// runDirectory is the private directory for plugin sockets. It is created when the first
// plugin starts.
type runDirectory struct {
	mu  sync.Mutex
	dir *process.RunDir
}

func (r *runDirectory) get(e environment) (*process.RunDir, error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.dir != nil {
		return r.dir, nil
	}

	dir, err := process.NewRunDir(process.RunDirBases(e.get("XDG_RUNTIME_DIR"))...)
	if err != nil {
		return nil, err
	}

	r.dir = dir
	return dir, nil
}

func (r *runDirectory) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.dir == nil {
		return nil
	}

	dir := r.dir
	r.dir = nil
	return dir.Close()
}

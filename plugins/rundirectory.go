package plugins

import (
	"errors"
	"io/fs"
	"os"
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
		if _, err := os.Lstat(r.dir.Path()); !errors.Is(err, fs.ErrNotExist) {
			return r.dir, nil
		}
		_ = r.dir.Close() // a logout has removed XDG_RUNTIME_DIR, so only the locks are left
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

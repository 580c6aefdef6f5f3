package plugins

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"sync"

	"github.com/gdask/gdask/sdk/helper/process"
)

// runDirectory is the private directory for plugin sockets. It is created when the first
// plugin starts.
type runDirectory struct {
	isForExecutables bool // it must not be mounted with noexec, as /tmp is on hardened hosts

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

	bases := process.RunDirBases(e.get("XDG_RUNTIME_DIR"))
	if r.isForExecutables {
		if i := slices.IndexFunc(bases, allowsExecution); i >= 0 {
			bases = bases[i : i+1]
		}
	}

	dir, err := process.NewRunDir(bases...)
	if err != nil {
		return nil, err
	}

	r.dir = dir
	return dir, nil
}

// allowsExecution reports whether files under base can be executed. Only an executable file can show that.
func allowsExecution(base string) bool {
	if _, err := process.UserDir(base); err != nil {
		return false
	}

	f, err := os.CreateTemp(base, ".exec-")
	if err != nil {
		return false
	}
	defer func() { _ = os.Remove(f.Name()) }()

	err = errors.Join(f.Chmod(0o700), f.Close())
	_, lookErr := exec.LookPath(f.Name())
	return err == nil && lookErr == nil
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

//go:build linux

package chaos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/shirou/gopsutil/v3/process"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/gdask/gdask/sdk/helper/procfs"
	"github.com/gdask/gdask/sdk/helper/wait"
)

// leakTimeout is how long processes and files may linger after a run. For example, the
// children of a killed nanny take a while to exit.
const leakTimeout = 20 * time.Second

// resources is a snapshot of this process's resources before a run.
type resources struct {
	files      int           // open file descriptors
	goroutines goleak.Option // ignores goroutines that were already running
}

// currentResources takes a snapshot. It also makes this process adopt orphaned
// descendants so that checkLeaks can find them.
func currentResources() (*resources, error) {
	if err := adoptOrphans(); err != nil {
		return nil, fmt.Errorf("adopting orphans: %w", err)
	}
	n, err := openFiles()
	return &resources{files: n, goroutines: goleak.IgnoreCurrent()}, err
}

// checkLeaks returns an error listing the processes, open files and goroutines created
// since the snapshot, and any files in dir.
func (r *resources) checkLeaks(ctx context.Context, dir string) error {
	deadline := time.Now().Add(leakTimeout)
	for {
		reapOrphans()
		err := errors.Join(r.processes(), r.openFiles(), leftoverFiles(dir), goleak.Find(r.goroutines))
		if err == nil || time.Now().After(deadline) || ctx.Err() != nil {
			return err
		}
		_ = wait.Sleep(ctx, 200*time.Millisecond)
	}
}

func (r *resources) processes() error {
	children, err := childrenOf(os.Getpid())
	for _, c := range children {
		line, _ := c.Cmdline() // fails if the process just exited
		err = errors.Join(err, fmt.Errorf("leaked process %d: %s", c.Pid, line))
	}
	return err
}

func (r *resources) openFiles() error {
	n, err := openFiles()
	if err == nil && n > r.files {
		err = fmt.Errorf("%d files are open, up from %d", n, r.files)
	}
	return err
}

// openFiles counts the open file descriptors of this process.
func openFiles() (int, error) {
	runtime.GC() // let finalizers close unreferenced files
	fds, err := procfs.Self.FDs()

	// Shared memory's ledger is opened on first use and stays open for the life of the process.
	fds = slices.DeleteFunc(fds, func(fd int) bool {
		return strings.HasPrefix(procfs.Self.FDTarget(fd), "/memfd:ledger-gdask ")
	})
	return len(fds) - 1, err // exclude the descriptor that reads the directory
}

// leftoverFiles returns an error for every file under dir. Directories are allowed.
func leftoverFiles(dir string) error {
	var errs []error
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			errs = append(errs, fmt.Errorf("leaked file %s", path))
		}
		return nil
	})
	return errors.Join(append(errs, err)...)
}

// adoptOrphans makes this process the subreaper for its descendants.
func adoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// reapOrphans reaps adopted processes that have exited. It must not run while another
// goroutine is waiting for a child.
func reapOrphans() {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		if pid <= 0 || err != nil {
			return
		}
	}
}

// childrenOf returns the child processes of pid.
func childrenOf(pid int) ([]*process.Process, error) {
	all, err := process.Processes()
	var out []*process.Process
	for _, p := range all {
		if parent, e := p.Ppid(); e == nil && int(parent) == pid { // fails if the process just exited
			out = append(out, p)
		}
	}
	return out, err
}

package process

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// LockSuffix is appended to a run directory's path to form the path of its lock file.
const LockSuffix = ".pid"

// SocketPathLength is the maximum length of a socket path relative to a run directory.
// The longest path is go-plugin's, whose random numbers have up to ten digits each.
const SocketPathLength = len("/p99999/plugin-dir4294967295/plugin4294967295")

// RunDir is a private directory that holds the sockets of this process's children.
type RunDir struct {
	*lockeddir.Dir
	lastProcess atomic.Int64 // number of the most recent process directory
}

// RunDirBases returns the candidate parent directories for NewRunDir: gdask in the user's
// runtime directory (XDG_RUNTIME_DIR), several paths in /tmp, and one in the user's cache
// directory. The /tmp paths are always short, but other users can take them. TMPDIR is
// used only if /tmp is not writable, as in some containers, because processes with a
// different TMPDIR, such as jobs, would not find the directory.
func RunDirBases(runtimeDir string) (bases []string) {
	if filepath.IsAbs(runtimeDir) && !isOwnedByOtherUser(runtimeDir) {
		bases = append(bases, filepath.Join(runtimeDir, "gdask"))
	}

	bases = append(bases, lockeddir.UserPaths("/tmp", "gdask")...)

	if os.TempDir() != "/tmp" && !CanMake("/tmp") {
		for _, path := range lockeddir.UserPaths(os.TempDir(), "gdask") {
			if checkBase(path) == nil {
				bases = append(bases, path)
			}
		}
	}

	if cacheDir, err := userdirs.Cache("run-" + machineID()); err == nil && checkBase(cacheDir) == nil {
		bases = append(bases, cacheDir)
	}
	return bases
}

// isOwnedByOtherUser reports whether dir is owned by another user, as the runtime directory
// is after sudo -E. That user could replace anything we create there, and would be locked
// out of their gdask directory.
func isOwnedByOtherUser(dir string) bool {
	st, err := os.Stat(dir)
	return err == nil && OwnerUID(st) >= 0 && OwnerUID(st) != os.Getuid()
}

// machineID distinguishes machines that share a home directory. It is short because
// socket paths are limited in length.
func machineID() string {
	name, _ := os.Hostname() // machines without a hostname share one directory
	hash := sha256.Sum256([]byte(name))
	return hex.EncodeToString(hash[:4])
}

// preferExistingDirs moves the bases that already exist to the front. This keeps a user's
// processes agreeing on one base even if another user takes the first name and later
// frees it.
func preferExistingDirs(bases []string) []string {
	var existing, others []string
	for _, base := range bases {
		if fsutil.CheckPrivateDir(base) == nil {
			existing = append(existing, base)
		} else {
			others = append(others, base)
		}
	}
	return append(existing, others...)
}

// UserDir returns the private directory shared by all of the current user's processes on
// this machine. It is the first base that exists or, failing that, the first that can be
// created.
func UserDir(bases ...string) (string, error) {
	var errs []error
	for _, base := range preferExistingDirs(bases) {
		err := makeBase(base)
		if err == nil {
			return base, nil
		}
		errs = append(errs, err)
	}
	return "", noRunDir(errs)
}

// noRunDir returns the error reported when no base is usable. errs holds the failure for
// each base.
func noRunDir(errs []error) error {
	err := fmt.Errorf("no usable directory for sockets: "+
		"set XDG_RUNTIME_DIR to a short path that the current user (uid %d) can write to", os.Getuid())
	for _, cause := range errs {
		err = fmt.Errorf("%w; %w", err, cause)
	}
	return err
}

// NewRunDir creates a run directory in the base that UserDir would return, falling back
// to the remaining bases. It also removes run directories left there by processes that
// have exited.
func NewRunDir(bases ...string) (*RunDir, error) {
	var errs []error
	for _, base := range preferExistingDirs(bases) {
		d, err := newRunDir(base)
		if err == nil {
			return d, nil
		}
		errs = append(errs, err)
	}
	return nil, noRunDir(errs)
}

// checkBase returns an error if socket paths under base would be too long.
func checkBase(base string) error { return checkSocketPath(base + "/abcdef") }

func makeBase(base string) error {
	if err := checkBase(base); err != nil {
		return err
	}
	return fsutil.MakePrivateDir(base)
}

func newRunDir(base string) (*RunDir, error) {
	if err := makeBase(base); err != nil {
		return nil, err
	}
	if err := lockeddir.RemoveAbandoned(base, "", LockSuffix); err != nil {
		return nil, fmt.Errorf("remove abandoned run directories: %w", err)
	}

	dir, err := lockeddir.Make(base, "", LockSuffix)
	if err != nil {
		return nil, err
	}
	return &RunDir{Dir: dir}, nil
}

// MakeProcessDir creates a directory for one child process.
func (d *RunDir) MakeProcessDir() (string, error) {
	path := filepath.Join(d.Path(), "p"+strconv.FormatInt(d.lastProcess.Add(1), 10))
	if err := os.Mkdir(path, 0o700); err != nil {
		return "", fmt.Errorf("create child process directory: %w", err)
	}
	return path, nil
}

// maxSocketPath returns the maximum length of a Unix socket path.
func maxSocketPath() int {
	if runtime.GOOS == "linux" {
		return 107
	}
	return 103
}

// checkSocketPath returns an error if socket paths in the run directory dir would be too long.
func checkSocketPath(dir string) error {
	n := len(dir) + SocketPathLength
	limit := maxSocketPath()
	if n > limit {
		return fmt.Errorf("run directory %s: socket paths could be %d bytes long, but the limit is %d; "+
			"use a path that is %d bytes shorter: %w", dir, n, limit, n-limit, fs.ErrInvalid)
	}
	return nil
}

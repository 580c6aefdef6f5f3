// Package localdir creates workers' local directories and removes those left behind by
// killed workers.
package localdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
)

// Name prefixes of local directories, and the suffix of their lock files.
const (
	prefix     = "worker-"
	lockSuffix = ".lock"
	tempPrefix = "gdask-worker-" // for directories directly in the system temporary directory
)

// Open removes the directories of dead workers under parent and creates a new one there.
// If parent is empty, it uses gdask-<uid> in the system temporary directory, or the
// temporary directory itself if another user owns that name. If parent belongs to another
// user, it uses <parent>-<uid> instead.
func Open(parent string) (*lockeddir.Dir, error) {
	if parent == "" {
		if err := fsutil.MakePrivateDir(parentsFor("")[0]); err != nil {
			return openInTemp(err)
		}
	}
	return openFirstAllowed(parentsFor(parent), open)
}

// openInTemp creates a directory with an unguessable name in the system temporary
// directory. The reason is the error that ruled out the preferred location.
func openInTemp(reason error) (*lockeddir.Dir, error) {
	_ = lockeddir.RemoveAbandoned(os.TempDir(), tempPrefix, lockSuffix) // the next worker retries
	d, err := lockeddir.Make(os.TempDir(), tempPrefix, lockSuffix)
	if err != nil {
		return nil, fmt.Errorf("failed to create local directory: %w; %w; set TMPDIR to a writable directory, or "+
			"specify a local directory for the worker", reason, err)
	}
	return d, nil
}

// PurgeLeftovers removes the directories of dead workers under parent, which is
// interpreted as in Open. Errors are ignored, since the next worker retries.
func PurgeLeftovers(parent string) {
	if parent == "" {
		_ = lockeddir.RemoveAbandoned(os.TempDir(), tempPrefix, lockSuffix)
	}
	for _, p := range parentsFor(parent) {
		_ = lockeddir.RemoveAbandoned(p, prefix, lockSuffix)
	}
}

// parentsFor returns the candidate parent directories in order of preference.
func parentsFor(parent string) []string {
	user := "-" + strconv.Itoa(os.Getuid())
	if parent == "" {
		return []string{filepath.Join(os.TempDir(), "gdask"+user)}
	}
	return []string{parent, filepath.Clean(parent) + user}
}

// openFirstAllowed tries each parent in turn, moving on only after a permission error.
func openFirstAllowed(parents []string, open func(parent string) (*lockeddir.Dir, error)) (*lockeddir.Dir, error) {
	var errs error
	for _, p := range parents {
		d, err := open(p)
		if err == nil {
			return d, nil
		}

		errs = errors.Join(errs, err)
		if !errors.Is(err, fs.ErrPermission) {
			break
		}
	}
	return nil, errs
}

func open(parent string) (*lockeddir.Dir, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return nil, fmt.Errorf("failed to create local directory: %w", err)
	}

	_ = lockeddir.RemoveAbandoned(parent, prefix, lockSuffix) // the next worker retries
	d, err := lockeddir.Make(parent, prefix, lockSuffix)
	if err != nil {
		return nil, fmt.Errorf("failed to create local directory: %w", err)
	}
	return d, nil
}

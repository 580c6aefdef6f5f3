package schedulerfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/comm"
	"github.com/gdask/gdask/sdk/helper/fsutil"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/security"
)

const (
	directory  = "schedulers" // inside the user's private directory; one subdirectory per scheduler
	lockSuffix = ".pid"
	fileSuffix = ".json" // appended to the escaped address
)

// bases returns the directories in which the current user's schedulers may have published files.
func bases() []string {
	return process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))
}

// Publish writes a scheduler file for each of a scheduler's addresses, where [Find] can
// locate it. The returned function removes the files. Files left behind by a crashed
// process are cleaned up by later ones.
func Publish(addresses []string, identity []byte, s security.Options) (remove func() error, err error) {
	userDir, err := process.UserDir(bases()...)
	if err != nil {
		return nil, err
	}

	parent := filepath.Join(userDir, directory)
	if err := fsutil.MakePrivateDir(parent); err != nil {
		return nil, fmt.Errorf("publish scheduler address: %w", err)
	}

	dir, err := lockeddir.Make(parent, "", lockSuffix)
	if err != nil {
		return nil, fmt.Errorf("publish scheduler address: %w", err)
	}

	for _, address := range addresses {
		path := filepath.Join(dir.Path(), url.PathEscape(address)+fileSuffix)
		if err := Write(path, identity, s); err != nil {
			return nil, errors.Join(err, dir.Close())
		}
	}
	return dir.Close, nil
}

// Find returns the file of the current user's running scheduler with the given address,
// or nil if there is none. The address must be in the form returned by
// [comm.ReadAddress].
func Find(address string) *File {
	if !strings.Contains(address, "://") {
		address = "tcp://" + address
	}
	address = strings.Replace(address, "://localhost:", "://127.0.0.1:", 1)

	name := url.PathEscape(address) + fileSuffix
	if found := readPublished(name); len(found) > 0 {
		return found[0]
	}
	return nil
}

// Published returns one file for each of the current user's running schedulers on this
// machine, sorted by address.
func Published() []*File {
	all := readPublished("*" + fileSuffix)
	slices.SortFunc(all, func(a, b *File) int { return strings.Compare(a.Address, b.Address) })
	return slices.CompactFunc(all, func(a, b *File) bool { return a.ID == b.ID && a.Address == b.Address })
}

// RemoveAbandoned removes the files published by the current user's schedulers that were killed.
func RemoveAbandoned() {
	for _, parent := range parents() {
		_ = lockeddir.RemoveAbandoned(parent, "", lockSuffix) // the next process will retry
	}
}

// parents returns the directories that contain the per-scheduler directories.
func parents() (all []string) {
	for _, base := range bases() {
		// Either directory may be missing or owned by another user.
		parent := filepath.Join(base, directory)
		if fsutil.CheckPrivateDir(base) == nil && fsutil.CheckPrivateDir(parent) == nil {
			all = append(all, parent)
		}
	}
	return all
}

// readPublished reads the published files whose names match pattern.
func readPublished(pattern string) (files []*File) {
	RemoveAbandoned()

	for _, parent := range parents() {
		paths, _ := filepath.Glob(filepath.Join(parent, "*", pattern))
		for _, path := range paths {
			if f, err := Read(path); err == nil { // the scheduler may have just exited
				files = append(files, f)
			}
		}
	}
	return files
}

// FromEnvironment returns the scheduler address from GDASK_SCHEDULER_ADDRESS or
// DASK_SCHEDULER_ADDRESS or, if neither is set, the scheduler file path from
// GDASK_SCHEDULER_FILE. It looks up the environment variables with getenv.
func FromEnvironment(getenv func(name string) string) (address, path string) {
	address = cmp.Or(
		strings.TrimSpace(getenv("GDASK_SCHEDULER_ADDRESS")),
		strings.TrimSpace(getenv("DASK_SCHEDULER_ADDRESS")),
	)
	if address != "" {
		return address, ""
	}
	return "", getenv("GDASK_SCHEDULER_FILE")
}

// Locate returns the connection details of the scheduler given by an address or a
// scheduler file path, falling back to [FromEnvironment]. For a path, it waits until the
// file exists and is complete. If no scheduler is specified, the result has an empty
// address.
func Locate(ctx context.Context, address, path string, getenv func(name string) string) (*File, error) {
	if address == "" && path == "" {
		address, path = FromEnvironment(getenv)
	}

	if path != "" {
		f, err := Wait(ctx, path)
		if err != nil {
			return nil, err
		}
		f.Path = path
		return f, nil
	}

	address, err := comm.ReadAddress(address)
	if err != nil {
		return nil, err
	}

	f := new(File)
	if address != "" {
		if found := Find(address); found != nil {
			f = found
		}
	}

	f.Address = address
	return f, nil
}

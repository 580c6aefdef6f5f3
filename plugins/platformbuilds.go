package plugins

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// A version of a worker class includes the builds that the lock file has for other platforms, so that their jobs also go
// back when a later one is rejected.

// otherBuilds returns f's builds for other platforms, by platform. The caller must not modify the map. A build that only
// the jobs' hosts have installed has a checksum, but no path.
func (f *File) otherBuilds() map[string]*File {
	if builds := f.builds.Load(); builds != nil {
		return *builds
	}
	return nil
}

func (f *File) mayHaveBuilds() bool {
	return f != nil && !f.IsPython() && f.entry.Kind == pluginhandshake.KindWorker
}

// hasBuildsOf reports whether f's builds were read from the lock file as it is now. lock is nil if there is none.
func (f *File) hasBuildsOf(lock os.FileInfo) bool {
	if !f.mayHaveBuilds() || (lock == nil && f.lock == nil) {
		return true
	}
	return os.SameFile(lock, f.lock) && lock.Size() == f.lock.Size() && lock.ModTime().Equal(f.lock.ModTime())
}

// learnBuilds adds the locked builds that f lacks, or has no copy of. It never replaces a build with another. f may be nil.
func (l *launcher[C]) learnBuilds(f *File) {
	if !f.mayHaveBuilds() || l.settings.inJob() {
		return
	}

	lock, err := l.settings.readLock()
	if err != nil { // starting the class reports it
		return
	}

	locked := lock.Plugins[lockfile.Key(f.entry.Kind, f.entry.Name)].Files
	known := f.builds.Load()
	builds := map[string]*File{}
	for platform, entry := range locked {
		other := f.otherBuilds()[platform]
		lacksCopy := other != nil && other.entry.Path == "" && idOf(other.Checksum()) == idOf(entry.Checksum)
		if platform != lockfile.Platform() && (other == nil || lacksCopy) {
			builds[platform] = l.openBuild(f.entry.Name, platform, entry)
		}
	}

	// The lock file may already describe the next version.
	own, isLocked := locked[lockfile.Platform()]
	if len(builds) > 0 && (!isLocked || idOf(own.Checksum) == idOf(f.Checksum())) {
		all := map[string]*File{}
		maps.Copy(all, f.otherBuilds())
		maps.Copy(all, builds)
		f.builds.CompareAndSwap(known, &all) // otherwise another job's request has just added them
	}
}

func (l *launcher[C]) openBuild(class, platform string, entry lockfile.Binary) *File {
	checksum := checksumPrefix + idOf(entry.Checksum)
	if b := l.findBuild(class, platform, entry); b != nil {
		if f, err := openFile(catalog.Entry{Kind: pluginhandshake.KindWorker, Name: class, Path: b.path}); err == nil {
			f.checksum = checksum // storing it verifies that
			return f
		}
	}
	return &File{checksum: checksum}
}

// findBuild returns the file that was installed for another platform's entry in the lock file, or its source, or nil.
func (l *launcher[C]) findBuild(class, platform string, entry lockfile.Binary) *build {
	var paths []string
	for _, dir := range l.Directories() {
		paths = append(paths, lockfile.BuildPath(dir, platform, pluginhandshake.KindWorker, class))
	}

	source := string(entry.Source)
	if !filepath.IsAbs(source) {
		source = filepath.Join(filepath.Dir(l.settings.LockFile), source)
	}

	for _, path := range append(paths, source) {
		if b, err := l.builds.at(path); err == nil && b.ID == idOf(entry.Checksum) {
			return b
		}
	}
	return nil
}

// hasBuild reports whether one of f's executables has the program ID.
func (f *File) hasBuild(id string) bool {
	isIt := func(other *File) bool { return idOf(other.Checksum()) == id }
	return isIt(f) || slices.ContainsFunc(slices.Collect(maps.Values(f.otherBuilds())), isIt)
}

// errNoStoredBuild means that a stored version has no build for a job's platform.
var errNoStoredBuild = errors.New("the version that the cluster runs has no build for it")

// storedBuild is like chooseBuild, for a version that is no longer installed.
func (c *WorkerClasses) storedBuild(f *File, platform string, plugin *delivery.Plugin) (*build, error) {
	b, err := c.storedCopy(f)
	if err != nil || b.runsOn(platform) {
		return b, err
	}

	other := f.otherBuilds()[platform]
	if other == nil {
		return nil, fmt.Errorf("this machine is %s, and %w; install a working version for all platforms, and reload", platform, errNoStoredBuild)
	}

	plugin.Executable.ID = idOf(other.Checksum())
	if other.entry.Path == "" {
		return nil, fmt.Errorf("the cluster runs version %s, and has no copy of its build for %s; install that build on this machine", f, platform)
	}
	return c.storedCopy(other)
}

func (c *WorkerClasses) storedCopy(f *File) (*build, error) {
	e, err := c.storedEntry(f)
	if err != nil {
		return nil, err
	}
	return c.builds.at(e.Path)
}

// AddWithBuilds stores a file and its builds for other platforms.
func (s *VersionStore) AddWithBuilds(ctx context.Context, f *File) error {
	_, err := s.Add(ctx, f)
	for _, other := range f.otherBuilds() {
		if other.entry.Path != "" {
			_, addErr := s.Add(ctx, other)
			err = errors.Join(err, addErr)
		}
	}
	return err
}

package plugins

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
)

// checksumPrefix turns a program ID into a plugin checksum.
const checksumPrefix = "sha256:"

// PluginForJob decides which file a job runs for its worker class. It rereads the lock
// file and the plugin directories, so that jobs follow upgrades. read returns parts of
// the file, and is nil if this machine cannot send it. See [WorkerClasses.JoinCluster]
// for the job's side.
func (c *WorkerClasses) PluginForJob(
	request *delivery.Find,
) (plugin *delivery.Plugin, read func(offset int64, size int) ([]byte, error)) {
	if c.ownFile(request.Class).IsPython() || catalog.IsDotted(request.Class) { // the job's host imports it by itself
		if c.ownFile(request.Class) != nil {
			c.recordStart(request.Worker, request.Class, c.toStart(request.Class))
		}
		return &delivery.Plugin{Modules: encodeModules(c.storedModules(request.Class))}, nil
	}

	plugin = &delivery.Plugin{Pinned: true}
	b, err := c.chooseBuild(request, plugin)
	if b != nil {
		f := c.toStart(request.Class)
		if c.storedFile(request.Class) != nil && !f.hasBuild(b.ID) { // the status must not call it the stored version
			f = c.Installed(request.Class)
		}
		c.recordStart(request.Worker, request.Class, f)
	}
	if err != nil {
		plugin.Problem = err.Error()
	}
	if b == nil {
		return plugin, nil
	}

	plugin.Executable = b.Executable
	plugin.Executable.Name = pluginhandshake.BinaryName(pluginhandshake.KindWorker, request.Class)
	return plugin, b.read
}

// chooseBuild returns the file for a job, or nil if there is none. In either case, it
// records in plugin what the job is allowed to run.
func (c *WorkerClasses) chooseBuild(request *delivery.Find, plugin *delivery.Plugin) (*build, error) {
	platform := request.OS + "/" + request.Arch
	var storedErr error
	stored := c.storedFile(request.Class)
	if stored != nil {
		var b *build
		if b, storedErr = c.storedBuild(stored, platform, plugin); !errors.Is(storedErr, errNoStoredBuild) {
			return b, storedErr
		}
	} else if platform != lockfile.Platform() { // it may have been installed since the version started
		c.learnBuilds(c.ownFile(request.Class))
	}

	lock, err := c.settings.readLock()
	if err != nil {
		return nil, err
	}

	described := lock.Plugins[lockfile.Key(pluginhandshake.KindWorker, request.Class)]
	locked := described.Files
	if stored != nil && locked[platform].Checksum != "" && described.Version == stored.Version() {
		storedErr = nil // an install keeps the other builds of the same version number, so this one may be the stored version's
	}

	local, localErr := c.ownBuild(request)
	if local == nil && localErr == nil {
		plugin.Pinned = false
		return nil, nil
	}

	// A checksum in the settings takes precedence over the lock file.
	if checksum := c.classes[request.Class].Checksum; checksum != "" {
		plugin.Executable.ID = idOf(checksum)
		return c.configuredBuild(request, plugin.Executable.ID, local, localErr)
	}

	entry, ok := locked[platform]
	if !ok && local != nil && local.runsOn(platform) { // a script is locked only for the platform that installed it
		entry, ok = locked[lockfile.Platform()]
	}

	switch {
	case storedErr != nil && (ok || (local != nil && local.runsOn(platform))): // that is the version which must not start
		return nil, storedErr
	case ok:
		plugin.Executable.ID = idOf(entry.Checksum)
		return c.lockedBuild(request, entry, local, localErr)
	case len(locked) > 0 && (local == nil || !local.runsOn(platform)):
		return nil, errors.New(c.settings.noBuildError(platform, slices.Sorted(maps.Keys(locked))))
	case local != nil && c.settings.Strict:
		return nil, strictError(catalog.Entry{Kind: pluginhandshake.KindWorker, Name: request.Class, Path: local.path})
	}

	// Nothing pins the class, so offer this machine's file if the job can run it.
	plugin.Pinned = false
	switch {
	case errors.Is(localErr, catalog.ErrNotFound):
		return nil, nil
	case local == nil:
		return nil, fmt.Errorf("on the cluster's machine: %w", localErr)
	case !local.runsOn(platform):
		return nil, fmt.Errorf("this machine is %s, but the cluster's %s is built for %s/%s; on the cluster's machine, run "+
			"\"%s %[2]s\" and then \"%[5]s --platform %[1]s FILE\" with a build for this machine",
			platform, local.path, local.OS, local.Arch, c.settings.installCommand())
	}

	return local, nil
}

// ownBuild returns the file that this machine would run for a job's class. Both results
// are nil if the class is built in.
func (c *WorkerClasses) ownBuild(request *delivery.Find) (*build, error) {
	search := c.catalog
	search.Versions = map[string]string{request.Class: request.Version} // pools may differ
	e, err := search.Resolve(request.Class)
	if err != nil || e.Builtin {
		return nil, err
	}
	return c.builds.at(e.Path)
}

// configuredBuild returns the file that matches the checksum in a class's settings.
func (c *WorkerClasses) configuredBuild(
	request *delivery.Find, id string, local *build, localErr error,
) (*build, error) {
	platform := request.OS + "/" + request.Arch
	key := "plugins.worker." + request.Class + ".checksum"
	switch {
	case local == nil:
		return nil, fmt.Errorf("no file matches %s, and on the cluster's machine: %w", key, localErr)
	case local.ID != id:
		return nil, fmt.Errorf("no file matches %s, not even the cluster's %s; restore that file or change the key",
			key, local.path)
	case !local.runsOn(platform):
		return nil, fmt.Errorf("this machine is %s, but %s pins a build for %s/%s; "+
			"on the cluster's machine, remove that key, and run "+
			"\"%s %s\" and then \"%[5]s --platform %[1]s FILE\" with a build for this machine",
			platform, key, local.OS, local.Arch, c.settings.installCommand(), local.path)
	}

	return local, nil
}

// lockedBuild returns the file that matches a lock file entry. It is this machine's own,
// one that was installed for the job's platform, or the entry's source.
func (c *WorkerClasses) lockedBuild(
	request *delivery.Find, entry lockfile.Binary, local *build, localErr error,
) (*build, error) {
	platform := request.OS + "/" + request.Arch
	id := idOf(entry.Checksum)
	switch {
	case local != nil && local.ID == id:
		return local, nil
	case local != nil && platform == lockfile.Platform():
		return nil, fmt.Errorf("on the cluster's machine: %s", c.settings.Mismatch(local.path))
	case platform == lockfile.Platform():
		return nil, fmt.Errorf("on the cluster's machine: %w", localErr)
	}

	if b := c.findBuild(request.Class, platform, entry); b != nil {
		return b, nil
	}
	return nil, fmt.Errorf("this machine is %s, and the cluster's machine (%s) has not installed the build "+
		"that %s locks for it; run \"%s --platform %[1]s\" there",
		platform, lockfile.Platform(), c.settings.LockFile, c.settings.installCommand())
}

// idOf returns the program ID of a file with the given checksum.
func idOf(checksum string) string {
	return strings.TrimPrefix(strings.ToLower(checksum), checksumPrefix)
}

// build is a plugin executable on this machine.
type build struct {
	delivery.Executable
	path string
	file os.FileInfo // as of hashing
}

// runsOn reports whether the build is a script, or a binary for the platform.
func (b *build) runsOn(platform string) bool { return b.OS == "" || b.OS+"/"+b.Arch == platform }

// is reports whether file is the one that was hashed.
func (b *build) is(file os.FileInfo) bool {
	return os.SameFile(b.file, file) && b.file.Size() == file.Size() && b.file.ModTime().Equal(file.ModTime())
}

// read returns up to size bytes from offset. It reads the installed file instead of a
// copy, so the scheduler needs no writable directory.
func (b *build) read(offset int64, size int) ([]byte, error) {
	f, err := os.Open(b.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	if file, err := f.Stat(); err != nil || !b.is(file) {
		return nil, errors.Join(fmt.Errorf("%s was replaced during the transfer", b.path), err)
	}

	data := make([]byte, size)
	n, err := f.ReadAt(data, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return data[:n], err
}

// builds caches the hashes of executables, because many jobs ask at the same time.
type builds struct {
	mu     sync.Mutex // held while hashing, so that each file is read once
	byPath map[string]*build
}

// at returns the executable at path.
func (c *builds) at(path string) (*build, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}

	if b := c.byPath[path]; b != nil && b.is(info) {
		return b, nil
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}

	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	b := &build{path: path}
	b.file, err = f.Stat() // the file may have been replaced since the first call
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	b.OS, b.Arch, err = program.Platform(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	b.ID, err = program.Hash(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	b.Size = b.file.Size()

	if c.byPath == nil {
		c.byPath = map[string]*build{}
	}
	c.byPath[path] = b
	return b, nil
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/cmd/gdask/install"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/program"
)

// This file installs plugin builds for other platforms, which a cluster sends to its jobs.

// platformText matches a platform, such as linux/arm64.
var platformText = lazyregexp.New(`^[a-z0-9]+/[a-z0-9]+$`)

// platformOf returns the platform of an executable, or "" for a script.
func platformOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()

	system, arch, err := program.Platform(f)
	return strings.TrimPrefix(system+"/"+arch, "/"), err
}

// storedBuilds returns the paths of a plugin's builds for other platforms, by platform.
func storedBuilds(dirs []string, kind, name string) map[string]string {
	paths := map[string]string{}
	for _, dir := range slices.Backward(dirs) {
		entries, _ := os.ReadDir(dir) // most plugin directories do not exist
		for _, e := range entries {
			platform := strings.Replace(e.Name(), "_", "/", 1)
			path := lockfile.BuildPath(dir, platform, kind, name)
			if built, err := platformOf(path); err == nil && built == platform && platform != lockfile.Platform() {
				paths[platform] = path
			}
		}
	}
	return paths
}

// installSource installs a plugin from a source given on the command line. Go code is
// also built for every other platform in use, so that one command upgrades all machines.
func (in *installation) installSource(ctx context.Context, source install.Source) ([]installedPlugin, error) {
	if in.locked && source.IsCode() {
		return nil, usagef("--locked applies only to files and URLs; to build the locked source code, run: %s",
			in.commandLine("plugin install"))
	}

	if in.platform != "" && !source.IsCode() {
		p, err := in.pluginOf(source)
		if err != nil {
			return nil, err
		}

		p, err = in.installBuild(ctx, p, in.platform, source, lockfile.Binary{})
		if err != nil {
			return nil, err
		}
		return []installedPlugin{p}, nil
	}

	p, err := in.install(ctx, source, "", lockfile.Binary{})
	if err != nil {
		return nil, err
	}

	done := []installedPlugin{p}
	platforms := map[string]string{}
	if p.Changed && !in.locked {
		platforms = storedBuilds(in.dirs, p.Kind, p.Name)
	}
	if in.platform != "" {
		platforms[in.platform] = ""
	}

	for _, platform := range slices.Sorted(maps.Keys(platforms)) {
		if !source.IsCode() {
			_, _ = fmt.Fprintf(in.err, "gdask: the build of %s for %s is outdated; before restarting workers, run: %s\n",
				p.Name, platform, in.commandLine("plugin install --platform "+platform+" SOURCE"))
			continue
		}

		// Build the exact version that was installed, even if the user gave a branch.
		pinned, err := install.ParseSource(p.Source, in.getter.LockDir)
		if err != nil {
			return done, err
		}

		other, err := in.installBuild(ctx, p, platform, pinned, lockfile.Binary{})
		if err != nil {
			return done, fmt.Errorf("for %s: %w", platform, err)
		}
		done = append(done, other)
	}

	return done, nil
}

// pluginOf returns the locked plugin that a file for another platform belongs to. The file
// cannot be asked, because it does not run here. Workers check its identity when they start.
func (in *installation) pluginOf(source install.Source) (p installedPlugin, err error) {
	lock, err := lockfile.Read(in.settings.LockFile)
	if err != nil {
		return p, err
	}
	if len(lock.Plugins) == 0 {
		return p, fmt.Errorf("no plugins in %s; install the plugin for this machine first", in.settings.LockFile)
	}

	if in.locked {
		return p, nil // installBuild identifies it by its checksum
	}

	for _, key := range lock.Keys() { // sorted, so the longest matching name comes last
		kind, name, _ := strings.Cut(key, "/")
		if source.NameContains(pluginhandshake.BinaryName(kind, name)) ||
			(len(lock.Plugins) == 1 && !source.NameContains("gdask-plugin-")) {
			p = installedPlugin{Kind: kind, Name: name, Version: lock.Plugins[key].Version}
		}
	}

	if p.Name == "" {
		return p, fmt.Errorf(
			"cannot tell which plugin this is a build of: its file name must contain gdask-plugin-KIND-NAME for one of %s; "+
				"rename it, or install the plugin for this machine first", strings.Join(lock.Keys(), ", "))
	}

	return p, nil
}

// installLockedBuild installs the build for --platform of the installed plugin p, from the
// source that the lock file has for that platform, or else from the plugin's Go code. It
// returns p if the plugin needs no other build.
func (in *installation) installLockedBuild(
	ctx context.Context, p installedPlugin, locked lockfile.Plugin,
) (installedPlugin, error) {
	b, isLocked := locked.Files[in.platform]
	platform, err := platformOf(p.Path)
	isScript := err == nil && platform == ""
	if (isScript && !isLocked) || p.Kind == pluginhandshake.KindCluster || p.Kind == pluginhandshake.KindAdmission {
		return p, nil // scripts run anywhere, and these kinds run only on the scheduler's machine
	}

	if path := storedBuilds(in.dirs, p.Kind, p.Name)[in.platform]; path != "" {
		if sum, err := process.Checksum(path); err == nil && sum == b.Checksum {
			p.Path = path
			p.Source = b.Source
			p.Checksum = sum
			p.Platform = in.platform
			p.Changed = false
			return p, nil
		}
	}

	if !isLocked {
		b = locked.Files[lockfile.Platform()]
		b.Source = p.Source
	}

	source, err := install.ParseSource(b.Source, in.getter.LockDir)
	if !isLocked && (err != nil || !source.IsCode()) {
		return p, fmt.Errorf("%s has no file for %s; add one with: %s", in.settings.LockFile, in.platform,
			in.commandLine("plugin install --platform "+in.platform+" SOURCE"))
	}

	if err == nil && !isLocked {
		// Only rebuilding shows that a directory still has the locked code.
		if b.ModuleChecksum == "" && b.Checksum != "" {
			_, err = in.install(ctx, source, lockfile.Key(p.Kind, p.Name), b)
		}
		b.Checksum = ""
		b.ModuleChecksum = cmp.Or(b.ModuleChecksum, anyModule(locked).ModuleChecksum)
	}

	if err != nil {
		return p, err
	}

	return in.installBuild(ctx, p, in.platform, source, b)
}

// installBuild keeps a build of plugin p for another platform and adds it to the lock
// file. If locked is non-empty, the build must match it.
func (in *installation) installBuild(
	ctx context.Context, p installedPlugin, platform string, source install.Source, locked lockfile.Binary,
) (_ installedPlugin, err error) {
	dir, staged, err := in.stage()
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, staged.Close()) }()

	e, key, err := in.fetch(ctx, source, staged.Path(), lockfile.Key(p.Kind, p.Name), locked, platform)
	if err != nil {
		return p, err
	}

	built, err := platformOf(e.Path)
	if err != nil {
		return p, err
	}
	if built != platform {
		return p, fmt.Errorf("the file is for %s, not %s; pass a binary built for that platform",
			cmp.Or(built, "an interpreter"), platform)
	}

	identified := p.Name == "" // by --locked
	p.Kind, p.Name, _ = strings.Cut(key, "/")
	p.Path = lockfile.BuildPath(dir, platform, p.Kind, p.Name)
	p.Platform = platform
	p.LockFile = in.settings.LockFile

	replaced, _ := process.Checksum(p.Path) // empty if the file does not exist
	p.Source = e.Source
	p.Checksum = e.Checksum
	p.Changed = replaced != e.Checksum

	err = in.updateLockFile(ctx, func(lock *lockfile.File) (place func() error, err error) {
		current := lock.Plugins[key]
		if identified {
			p.Version = current.Version
		}
		if current.Files == nil || current.Version != p.Version {
			return nil, fmt.Errorf("another command changed %s in %s; try again", key, in.settings.LockFile)
		}

		in.warnNewContents(current.Files[platform], e.Binary)
		current.Files[platform] = e.Binary

		err = os.MkdirAll(filepath.Dir(p.Path), 0o755)
		return func() error { return os.Rename(e.Path, p.Path) }, err
	})
	if err == nil && !identified && locked.Source == "" {
		in.noteOmitted(e.Binary, platform)
	}
	return p, err
}

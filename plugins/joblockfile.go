package plugins

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/lockfile"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
)

// ForJob returns the settings for a job, with the lock file's current checksums. LockFile
// stays set for error messages.
func (s Settings) ForJob() (Settings, error) {
	locked, err := s.readLock()
	if err != nil {
		return s, err
	}

	s.Checksums = map[string]map[string]string{}
	for key, plugin := range locked.Plugins {
		s.Checksums[key] = map[string]string{}
		for platform, b := range plugin.Files {
			s.Checksums[key][platform] = b.Checksum
		}
	}
	return s, nil
}

// inJob reports whether the settings came from [Settings.ForJob].
func (s *Settings) inJob() bool { return s.Checksums != nil }

// readLock returns the lock file, or in a job the checksums that the cluster took from it.
func (s *Settings) readLock() (*lockfile.File, error) {
	if !s.inJob() {
		return lockfile.Read(s.LockFile)
	}

	locked := &lockfile.File{Plugins: map[string]lockfile.Plugin{}}
	for key, checksums := range s.Checksums {
		locked.Plugins[key] = lockfile.Plugin{Files: map[string]lockfile.Binary{}}
		for platform, checksum := range checksums {
			locked.Plugins[key].Files[platform] = lockfile.Binary{Checksum: checksum}
		}
	}
	return locked, nil
}

// notInstalled returns the advice for a locked plugin that is in none of dirs.
func (s *Settings) notInstalled(kind, name string, dirs []string) string {
	if !s.inJob() {
		return fmt.Sprintf("it is listed in %s; run \"%s\" to install it", s.LockFile, s.installCommand())
	}
	return fmt.Sprintf("it is listed in the cluster's %s; copy the locked %s for %s to one of %s",
		s.LockFile, pluginhandshake.BinaryName(kind, name), lockfile.Platform(), strings.Join(dirs, ", "))
}

// fallbackChecksum returns the checksum to enforce in a job whose platform has no entry in
// the lock file, or "" if the plugin is not locked at all. Only a script can match the
// entry of another platform.
func (s *Settings) fallbackChecksum(plugin catalog.Entry) (string, error) {
	checksums := s.Checksums[lockfile.Key(plugin.Kind, plugin.Name)]
	if len(checksums) == 0 {
		return "", nil
	}

	checksum, err := process.Checksum(plugin.Path)
	if err != nil || slices.Contains(slices.Collect(maps.Values(checksums)), checksum) {
		return checksum, err
	}

	platforms := slices.Sorted(maps.Keys(checksums))
	return "", fmt.Errorf("%s plugin %q: %s", plugin.Kind, plugin.Name, s.noBuildError(lockfile.Platform(), platforms))
}

// noBuildError explains that a plugin is locked only for other platforms than a job's.
func (s *Settings) noBuildError(platform string, locked []string) string {
	return fmt.Sprintf("this machine is %s, but %s has builds only for %s; "+
		"on the cluster's machine, run \"%s --platform %[1]s\", "+
		"adding the file or URL of that build unless the plugin was installed from Go source",
		platform, s.LockFile, strings.Join(locked, ", "), s.installCommand())
}

// Package statefile locates the files that a scheduler leaves to the next one,
// and converts the state files of releases that had no journal.
package statefile

import (
	"crypto/rand"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"syscall"

	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/helper/userdirs"
)

// Directory returns the private directory for schedulers' files, which is a subdirectory of
// base. If base is empty, it uses the user's state directory, cache directory or, if neither is
// writable (as in many containers), socket directory.
func Directory(base string) (string, error) {
	if base != "" {
		return filepath.Join(base, "schedulers"), nil
	}
	if directory := inStateHome(); directory != "" {
		return directory, nil
	}
	return inCache()
}

// DefaultProblem returns a warning about an entry of the default directory, or "".
func (e *Entry) DefaultProblem() string {
	home, _ := os.UserHomeDir()
	for _, base := range []string{".local/state", ".cache"} {
		other := newEntry(filepath.Join(home, base, "gdask", "schedulers"), e.Name)
		if home != "" && !exists(e.Journal()) && exists(other.Journal()) {
			return "ignoring " + other.Journal() + ", because XDG_STATE_HOME or XDG_CACHE_HOME names another directory"
		}
	}

	cached, _ := userdirs.Cache("schedulers")
	if cached == filepath.Dir(e.stem) && inStateHome() == "" {
		return "the state is kept in " + cached + ", so deleting the cache loses it; set XDG_STATE_HOME to move it"
	}
	return ""
}

// LegacyDirectory returns the default directory of earlier releases, or "" if it is still the default.
func LegacyDirectory() string {
	current := inStateHome()
	legacy, err := inCache()
	if err != nil || current == "" {
		return ""
	}

	currentInfo, _ := os.Stat(current) // it may not exist yet
	legacyInfo, _ := os.Stat(legacy)
	if current == legacy || os.SameFile(currentInfo, legacyInfo) {
		return ""
	}
	return legacy
}

// inStateHome returns the directory in the user's state directory. It returns "" if that is not
// writable, or if the user chose the cache directory's place, which may isolate a run or be a container's only volume.
func inStateHome() string {
	directory, err := userdirs.State(os.Getenv, "schedulers")
	if err != nil || (!exists(directory) && !process.CanMake(directory)) {
		return ""
	}

	cached, err := userdirs.Cache("schedulers")
	if os.Getenv("XDG_STATE_HOME") != "" || err != nil || !process.CanMake(cached) {
		return directory
	}

	home, _ := os.UserHomeDir() // State has found it
	cacheHome := os.Getenv("XDG_CACHE_HOME")
	if cacheHome != "" && filepath.Clean(cacheHome) != filepath.Join(home, ".cache") {
		return ""
	}
	if !exists(directory) && isOtherMount(cached, home) {
		return ""
	}
	return directory
}

// isOtherMount reports whether path is, or would be created, on another mount than directory. Linux
// checks that before it looks for the file to rename, and also for bind mounts of one device.
func isOtherMount(path, directory string) bool {
	for !exists(path) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}

	absent := rand.Text()
	return errors.Is(os.Rename(filepath.Join(path, absent), filepath.Join(directory, absent)), syscall.EXDEV)
}

func inCache() (string, error) {
	cached, err := userdirs.Cache("schedulers")
	base := filepath.Dir(cached)
	if err != nil || !process.CanMake(base) {
		base, err = process.UserDir(process.RunDirBases(os.Getenv("XDG_RUNTIME_DIR"))...)
	}
	if err != nil {
		return "", field.Errorf("find a directory for the scheduler state: %w; set %s",
			err, field.Name("Scheduler.StateDirectory"))
	}
	return filepath.Join(base, "schedulers"), nil
}

// CertificatesPath returns the path of the file that holds the temporary certificates for
// schedulers at address.
func CertificatesPath(directory, address string) string {
	return filepath.Join(directory, url.PathEscape(address)+".certificates.json")
}

// Package userdirs locates gdask's files in the user's home directory. The paths are the
// same on every operating system, as they are for Dask and for gdask's Python packages.
package userdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Config returns the path of a file in $XDG_CONFIG_HOME/gdask or ~/.config/gdask. If only
// the directory that earlier releases used has the file, it returns that path instead.
// gdask_token/tokens.py must find the same file.
func Config(name string) (string, error) { return config.find(runtime.GOOS, name) }

// Cache is like [Config], for a subdirectory of $XDG_CACHE_HOME/gdask or ~/.cache/gdask.
func Cache(name string) (string, error) { return cache.find(runtime.GOOS, name) }

// State returns the path of a subdirectory of $XDG_STATE_HOME/gdask or ~/.local/state/gdask.
// It looks up environment variables with getenv.
func State(getenv func(name string) string, name string) (string, error) {
	dir := getenv("XDG_STATE_HOME")
	home := getenv("HOME")
	if runtime.GOOS == "windows" {
		home = getenv("USERPROFILE")
	}
	if dir == "" && home != "" {
		dir = filepath.Join(home, ".local", "state")
	}
	if !filepath.IsAbs(dir) {
		return "", fmt.Errorf("$XDG_STATE_HOME or $HOME must be an absolute path, got %q", dir)
	}
	return filepath.Join(dir, "gdask", name), nil
}

// base describes a base directory.
type base struct {
	variable string
	inHome   string

	// Earlier releases used os.UserConfigDir and os.UserCacheDir.
	macOSInHome     string
	windowsVariable string
}

var (
	config = base{
		variable:        "XDG_CONFIG_HOME",
		inHome:          ".config",
		macOSInHome:     "Library/Application Support",
		windowsVariable: "AppData",
	}
	cache = base{
		variable:        "XDG_CACHE_HOME",
		inHome:          ".cache",
		macOSInHome:     "Library/Caches",
		windowsVariable: "LocalAppData",
	}
)

func (b base) find(goos, name string) (string, error) {
	dir, err := b.current()
	if err != nil {
		return "", err
	}

	path := filepath.Join(dir, "gdask", name)
	dir = b.legacyDir(goos)
	if filepath.IsAbs(dir) && !exists(path) {
		if earlier := filepath.Join(dir, "gdask", name); exists(earlier) {
			return earlier, nil
		}
	}
	return path, nil
}

func (b base) current() (string, error) {
	if dir := os.Getenv(b.variable); dir != "" {
		if !filepath.IsAbs(dir) {
			return "", fmt.Errorf("$%s must be an absolute path, got %q", b.variable, dir)
		}
		return dir, nil
	}

	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("$%s is not set, and %w", b.variable, err)
	}
	return filepath.Join(home, b.inHome), nil
}

func (b base) legacyDir(goos string) string {
	if goos == "windows" {
		return os.Getenv(b.windowsVariable)
	}
	if home := os.Getenv("HOME"); home != "" && goos == "darwin" {
		return filepath.Join(home, b.macOSInHome)
	}
	return ""
}

// exists also reports true for a path that cannot be examined, so that its user reports the error.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

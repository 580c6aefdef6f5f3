// Package testdirs isolates tests from the user's directories. Clusters store programs in
// the cache directory and a secret in the configuration directory, and tests should
// neither use those files nor leave any behind.
package testdirs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const prefix = "gdask-test-home-"

// Use gives a test binary and its subprocesses empty cache, state and configuration directories,
// and returns a function that removes them. It must be called before cluster.Main. Both
// are no-ops in the subprocesses, which either have no go test flags or have inherited
// the directories.
func Use() (remove func()) {
	isTest := slices.ContainsFunc(os.Args[1:], func(a string) bool { return strings.HasPrefix(a, "-test.") })
	if !isTest || strings.HasPrefix(filepath.Base(filepath.Dir(os.Getenv("XDG_CACHE_HOME"))), prefix) {
		return func() {}
	}

	dir, err := os.MkdirTemp("", prefix)

	// Keep the build cache for tests that compile programs.
	if cache, cacheErr := os.UserCacheDir(); cacheErr == nil && os.Getenv("GOCACHE") == "" {
		err = errors.Join(err, os.Setenv("GOCACHE", filepath.Join(cache, "go-build")))
	}
	if err == nil {
		err = os.Setenv("XDG_CACHE_HOME", filepath.Join(dir, "cache"))
	}
	if err == nil {
		err = os.Setenv("XDG_CONFIG_HOME", filepath.Join(dir, "config"))
	}
	if err == nil {
		err = os.Setenv("XDG_STATE_HOME", filepath.Join(dir, "state"))
	}
	if err != nil {
		panic(fmt.Sprint("failed to create test directories: ", err)) //nolint:forbidigo // called only from TestMain, which cannot report errors
	}
	return func() { _ = os.RemoveAll(dir) }
}

// Resolved is like t.TempDir, but its path has no symbolic links. On macOS, TMPDIR has one.
func Resolved(t testing.TB) string {
	t.Helper()

	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// Short is like t.TempDir, but its path leaves room for a Unix socket, which macOS limits to 103 bytes.
func Short(t testing.TB) string {
	t.Helper()

	dir, err := os.MkdirTemp("", "") //nolint:usetesting // t.TempDir adds the name of the test
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

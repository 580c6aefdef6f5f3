package suite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	children "github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// env holds the resources of one case: its directories, processes and schedulers.
type env struct {
	program   Program
	logf      func(format string, args ...any)
	progress  *progress
	directory string // root directory of the case
	started   []*process
	cleanup   []func() error
	asLayer   bool // workers use the plugin as a layer, even if it could start them itself
}

// newEnv creates the directories for a case.
func newEnv(p Program, logf func(string, ...any)) (*env, error) {
	e := &env{program: p, logf: logf}
	if !filepath.IsAbs(p.Path) {
		return e, fmt.Errorf("plugin path %q is not absolute", p.Path)
	}

	var err error
	if e.directory, err = os.MkdirTemp(shortTemp(), "gdask-c"); err != nil {
		return e, err
	}

	for _, d := range []string{e.sockets(), e.temp(), e.local()} {
		if err := os.Mkdir(d, 0o700); err != nil {
			return e, errors.Join(err, os.RemoveAll(e.directory))
		}
	}
	return e, nil
}

// shortTemp returns a temporary directory with a short path, since socket paths are
// limited in length.
func shortTemp() string {
	if st, err := os.Stat("/tmp"); err == nil && st.IsDir() {
		return "/tmp"
	}
	return os.TempDir()
}

func (e *env) sockets() string { return filepath.Join(e.directory, "s") } // the plugin's sockets
func (e *env) temp() string    { return filepath.Join(e.directory, "t") } // the plugin's TMPDIR
func (e *env) local() string   { return filepath.Join(e.directory, "l") } // the workers' local directories

// environment returns the environment variables that hosts pass to every plugin, followed
// by the program's own and by more.
func (e *env) environment(more ...string) []string {
	inherited := []string{"PATH", "HOME", "USER", "LANG", "TZ", "GOMAXPROCS", "GODEBUG", "GOCOVERDIR"}

	var vars []string
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		if slices.Contains(inherited, name) {
			vars = append(vars, kv)
		}
	}

	vars = append(vars, "TMPDIR="+e.temp())
	vars = append(vars, e.program.Env...)

	if python := cmp.Or(lookup(vars, interpreter.PythonEnv), os.Getenv(interpreter.PythonEnv)); python != "" {
		if path, err := filepath.Abs(python); err == nil && filepath.Base(python) != python {
			python = path // the plugin runs in another directory
		}
		vars = children.WithOverrides(vars, map[string]string{interpreter.PythonEnv: python})
	}
	return append(vars, more...)
}

// taskEnvironment returns the environment of the processes that run tasks. Unlike the
// plugin, they get all of the user's variables, some of which an interpreter may need.
func (e *env) taskEnvironment() []string {
	return children.FullEnvironment(append(os.Environ(), e.environment()...), nil)
}

// lookup returns the value of a variable in environ. The last definition takes precedence.
func lookup(environ []string, name string) string {
	for _, variable := range slices.Backward(environ) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return value
		}
	}
	return ""
}

// addCleanup registers f to be called when the case finishes, in reverse order of registration.
func (e *env) addCleanup(f func() error) { e.cleanup = append(e.cleanup, f) }

// close stops everything that the case started.
func (e *env) close() error {
	var errs []error
	for _, f := range slices.Backward(e.cleanup) {
		errs = append(errs, f())
	}

	for _, p := range e.started {
		p.kill()
		<-p.done
	}

	if e.directory != "" {
		errs = append(errs, removeUsedDirectory(e.directory))
	}
	return errors.Join(errs...)
}

// removeUsedDirectory removes a directory in which jobs that are still exiting may create files.
// It renames the directory first, so that their paths no longer lead there.
func removeUsedDirectory(path string) error {
	renamed := path + "-removed"
	if os.Rename(path, renamed) != nil {
		return os.RemoveAll(path)
	}

	if os.RemoveAll(renamed) == nil {
		return nil
	}
	return os.RemoveAll(renamed) // a job had looked up its path before the rename
}

// stderrText returns the last lines that the processes wrote to stderr.
func (e *env) stderrText() string {
	var lines []string
	for _, p := range e.started {
		lines = append(lines, p.stderr.last(8)...)
	}

	if len(lines) == 0 {
		return ""
	}
	return "\nlast lines of stderr:\n  " + strings.Join(lines[max(0, len(lines)-16):], "\n  ")
}

// files returns the files that the plugin left in the case's directories. Directories
// directly under TMPDIR are ignored, since workers in other processes may share them.
func (e *env) files() ([]string, error) {
	var left []string
	for _, dir := range []string{e.sockets(), e.temp(), e.local()} {
		err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
			if err != nil || path == dir {
				return err
			}
			if d.IsDir() && filepath.Dir(path) == e.temp() {
				return nil
			}

			left = append(left, strings.TrimPrefix(path, e.directory+"/"))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}

	return left, nil
}

// withTimeout returns a context for a single wait. what describes the awaited event in
// the timeout error.
func withTimeout(ctx context.Context, what string) (context.Context, context.CancelFunc) {
	d := waitTimeout(ctx)
	return context.WithTimeoutCause(ctx, d, fmt.Errorf("timed out after %v waiting for %s", d, what))
}

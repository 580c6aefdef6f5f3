package usercode

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/core/scheduler/options"
	"github.com/gdask/gdask/core/scheduler/requests/request"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/lazyregexp"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/wire"
)

// preloadTeardownTimeout is the total time allowed for tearing down Python preloads.
const preloadTeardownTimeout = 5 * time.Second

// preloads is Options.Preload split by where each entry runs. Functions and executables
// run from this process; Python modules run in the process that executes clients' Python
// code.
type preloads struct {
	own    hook.Preload
	python []string
	args   []string
}

// splitPreloads separates the Python preloads from the rest. If there is no Python
// process, all preloads go in own.
func splitPreloads(o *options.Options) preloads {
	p := preloads{own: o.Preload, args: o.Preload.Args}
	if _, ok := o.GraphReader.(request.PythonProcess); !ok {
		return p
	}

	p.own.Names = nil

	for _, name := range o.Preload.Names {
		if (o.Functions == nil || o.Functions.Lookup(name) == nil) && isPython(name) {
			p.python = append(p.python, name)
		} else {
			p.own.Names = append(p.own.Names, name)
		}
	}
	return p
}

var pythonModule = lazyregexp.New(`^\w+(\.\w+)*$`)

// isPython reports whether Dask would treat name as Python code: a module name, file, URL
// or source text. An executable file counts as Python if it defines Dask's preload
// functions.
func isPython(name string) bool {
	if path, err := exec.LookPath(name); err == nil {
		if !strings.HasSuffix(path, ".py") {
			return false
		}
		text, err := os.ReadFile(path)
		return err == nil && (bytes.Contains(text, []byte("def dask_setup")) ||
			bytes.Contains(text, []byte("def dask_teardown")))
	}

	return isPythonFile(name) || strings.HasPrefix(name, "http://") || strings.HasPrefix(name, "https://") ||
		pythonModule().MatchString(name) || strings.ContainsAny(name, " \n")
}

func isPythonFile(name string) bool {
	return strings.HasSuffix(name, ".py") && !strings.Contains(name, "://")
}

// CheckPreloads returns an error if an entry in Options.Preload does not exist. Python
// modules cannot be checked until startup.
func CheckPreloads(o *options.Options) error {
	p := splitPreloads(o)
	err := p.own.Check(o.Functions)
	for _, name := range p.python {
		if _, missing := os.Stat(name); missing != nil && isPythonFile(name) {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, errors.Unwrap(missing)))
		}
	}

	if err != nil {
		return field.Errorf("%s: %w", field.Name("Preload.Names"), err)
	}
	return nil
}

// Preloads tracks the preloads of a running scheduler.
type Preloads struct {
	python atomic.Bool // at least one Python preload was started
}

// Start runs all preloads, with Python preloads last.
func (r *Preloads) Start(ctx context.Context, s *request.Scheduler) error {
	p := splitPreloads(&s.Options)
	p.own.Setup(ctx, "scheduler", SchedulerFor(s), s.Options.Functions)

	for _, name := range p.python {
		if err := startPythonPreload(ctx, s, name, p.args); err != nil {
			return field.Errorf("%s: %q is not a registered function or an executable, and failed to load as Python code: %w",
				field.Name("Preload.Names"), name, err)
		}
		r.python.Store(true)
	}
	return nil
}

// startPythonPreload waits for the code to finish or, after a timeout, leaves it running
// in the background. Only import errors are returned; exceptions from dask_setup are
// logged, as in Dask.
func startPythonPreload(ctx context.Context, s *request.Scheduler, name string, args []string) error {
	process, err := s.Python("remove it from the preloads")
	if err != nil {
		return err
	}

	if isPythonFile(name) {
		if name, err = filepath.Abs(name); err != nil { // the Python process has a different working directory
			return err
		}
	}

	m, err := wire.NewRequest("preload", "name", name, "argv", args)
	if err != nil {
		return err
	}

	done := make(chan error, 1)
	s.Background.Go(func() { done <- process.StartPlugin(s.Lifetime, "preload "+name, m) }) // may outlast startup
	limit := s.Options.Preload.SetupLimit()
	wait := time.NewTimer(limit)
	defer wait.Stop()

	select {
	case err = <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("timed out: %w", context.Cause(ctx))
	case <-wait.C:
		s.Log.Warn("preload is slow, continuing scheduler startup", "preload", name, "after", limit)
		s.Background.Go(func() {
			if err := <-done; err != nil && s.Lifetime.Err() == nil {
				s.Log.Error("preload failed", "preload", name, "error", err)
			}
		})
		return nil
	}
}

// End tears down all preloads in reverse order.
func (r *Preloads) End(ctx context.Context, s *request.Scheduler) {
	p := splitPreloads(&s.Options)
	if process, ok := s.Options.GraphReader.(request.PythonProcess); ok && r.python.Load() {
		ctx, cancel := context.WithTimeout(ctx, preloadTeardownTimeout)
		defer cancel()
		if _, err := request.CallPython(ctx, process, "end_preloads"); err != nil {
			s.Log.Error("failed to tear down preloads", "error", err)
		}
	}
	p.own.Teardown("scheduler", SchedulerFor(s), s.Options.Functions)
}

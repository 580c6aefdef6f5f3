package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/gdask"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/hook"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

// findModules prints the first argument that is not a module. It imports nothing, since
// preloads have side effects.
const findModules = `import importlib.util, os
sys.path.append(os.getcwd())
for name in sys.argv[1:]:
    if not importlib.util.find_spec(name.split(".")[0] or "?"):
        print(name)
        break
`

// CheckPreloads reports worker and nanny preloads that the built-in worker classes cannot
// find on this machine. It reports nothing if some workers have another class or run
// elsewhere. [Check] includes it.
func (o LocalOptions) CheckPreloads(ctx context.Context) error {
	pools, _ := o.pools() // Check reports invalid pools
	isOther := func(p PoolOptions) bool { return !p.onThisMachine() || !p.hasDefaultClass() }
	if len(pools) == 0 || slices.ContainsFunc(pools, isOther) {
		return nil
	}

	var errs []error
	hasPython := slices.ContainsFunc(pools, func(p PoolOptions) bool {
		return len(p.Runtimes) == 0 || slices.Contains(p.Runtimes, pythonRuntime)
	})
	if err := o.checkWorkerPreloads(ctx, hasPython); err != nil {
		errs = append(errs, field.Errorf("%s: %w", field.Name("Worker.Preload.Names"), err))
	}
	if err := o.Plugins.Nanny.Preload.Check(gdask.Functions()); err != nil {
		errs = append(errs, field.Errorf("%s: %w", field.Name("Plugins.Nanny.Preload.Names"), err))
	}
	return errors.Join(errs...)
}

// hasDefaultClass reports whether the pool's class starts Python only when it is needed.
func (s *PoolOptions) hasDefaultClass() bool {
	return s.WorkerClass == worker.Subprocess || s.WorkerClass == worker.Threadpool
}

// isGoPreload reports whether name is a registered function or an executable.
func isGoPreload(name string) bool {
	return hook.Preload{Names: []string{name}}.Check(gdask.Functions()) == nil
}

// checkWorkerPreloads asks Python about the preloads that Go cannot run, if there are any.
func (o *LocalOptions) checkWorkerPreloads(ctx context.Context, hasPython bool) error {
	inPython := slices.DeleteFunc(slices.Clone(o.Worker.Preload.Names), isGoPreload)
	if len(inPython) == 0 {
		return nil
	}

	const notInGo = "%q is neither a registered function nor an executable, and "
	if !hasPython {
		return fmt.Errorf(notInGo+"the workers' runtimes do not include python", inPython[0])
	}

	const notInPython = notInGo + "Python cannot load it: %w"
	var modules []string
	for _, name := range inPython { // Dask also accepts URLs and source code
		switch {
		case strings.Contains(name, "://"):
		case strings.HasSuffix(name, ".py"):
			if _, err := os.Stat(name); err != nil {
				return fmt.Errorf(notInPython, name, errors.Unwrap(err))
			}
		case !strings.Contains(name, " "):
			modules = append(modules, name)
		}
	}

	missing, err := o.runPythonScript(ctx, findModules, modules...)
	if err != nil {
		return fmt.Errorf(notInPython, inPython[0], err)
	}

	missing = strings.TrimSpace(missing)
	if missing != "" {
		return fmt.Errorf(notInPython, missing, errors.New("no such module"))
	}

	return nil
}

// runPythonScript runs a script with the interpreter that local workers would use.
func (o *LocalOptions) runPythonScript(ctx context.Context, script string, args ...string) (string, error) {
	return interpreter.Ask(ctx, "", interpreter.WorkerKey, o.pythonEnviron(), script, args...)
}

// pythonEnviron returns the environment variables of local workers. GDASK_PYTHON is the configured interpreter.
func (o *LocalOptions) pythonEnviron() []string {
	p := &o.Plugins
	env := p.Environ
	if env == nil {
		env = os.Environ()
	}

	env = process.WithOverrides(env, p.Nanny.Env)
	if python := p.Classes[worker.Python].Command; python != "" {
		env = process.WithOverrides(env, map[string]string{interpreter.PythonEnv: python})
	}
	return process.WithDefaults(env, p.Nanny.PreSpawn, p.Nanny.Environ)
}

// offersPython reports whether the pool is known to run Python tasks.
func offersPython(s poolSettings) bool {
	_, ok := s.runtimes[pythonRuntime]
	return ok
}

// assignPreloads removes the Python preloads from local pools without Python if another
// pool runs them, because all pools share one list.
func (set *pluginSet) assignPreloads() {
	if !slices.ContainsFunc(set.pools, offersPython) {
		return
	}

	for i := range set.pools {
		s := &set.pools[i]
		if s.onThisMachine() && s.hasDefaultClass() && !offersPython(*s) {
			names := slices.Clone(s.worker.Preload.Names)
			s.worker.Preload.Names = slices.DeleteFunc(names, func(name string) bool { return !isGoPreload(name) })
		}
	}
}

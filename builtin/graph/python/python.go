// Package python provides the program for the built-in "python" graph reader, which reads
// graphs from Dask's Python clients using the user's own interpreter and packages.
package python

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	gdaskcompat "github.com/gdask/gdask/sdk/python/gdask_compat"
	gdaskgraph "github.com/gdask/gdask/sdk/python/gdask_graph"
	gdaskpickle "github.com/gdask/gdask/sdk/python/gdask_pickle"
	gdaskplugin "github.com/gdask/gdask/sdk/python/gdask_plugin"
	"github.com/gdask/gdask/sdk/python/interpreter"
)

// Name is the reader's name in configuration.
const Name = "python"

// Program launches the graph reader. The zero value is ready to use.
type Program struct {
	// Python is the interpreter's path or name. It defaults to $GDASK_PYTHON, or else
	// python3 or python on PATH.
	Python string
}

// Script writes the reader's source under dir and returns the command to run with
// environment env. If there is no usable interpreter, it returns an
// *interpreter.MissingError.
func (p Program) Script(ctx context.Context, dir string, env []string) (path string, args []string, err error) {
	return interpreter.Plugin(ctx, p.Python, interpreterKey, env, dir, gdaskgraph.Name+".server",
		map[string]fs.FS{
			gdaskgraph.Name:  gdaskgraph.Source,
			gdaskplugin.Name: gdaskplugin.Source,
			gdaskcompat.Name: gdaskcompat.Source,
			gdaskpickle.Name: gdaskpickle.Source,
		})
}

// interpreterKey is the configuration key that selects the interpreter.
const interpreterKey = "plugins.graph.python.cmd"

// versionsScript prints, as JSON, the versions of the interpreter and of the packages
// named in its arguments. Missing packages have the version "".
const versionsScript = `import importlib.metadata as m, json, sys
def version(name):
    try:
        return m.version(name)
    except m.PackageNotFoundError:
        return ""
own = {"python": ".".join(map(str, sys.version_info))}
print(json.dumps({name: version(name) for name in sys.argv[1:]} | own))`

// PackageVersions returns the versions of the named packages in the reader's Python
// environment, and the interpreter's version under "python". A package that is not
// installed has the version "".
func (p Program) PackageVersions(ctx context.Context, names []string) (map[string]string, error) {
	if inherited := p.parentVersions(names); inherited != nil {
		return inherited, nil
	}

	out, err := interpreter.Ask(ctx, p.Python, interpreterKey, Environment(os.Environ()), versionsScript, names...)
	if err != nil {
		return nil, fmt.Errorf("graph reader: getting package versions: %w", err)
	}

	versions := map[string]string{}
	if err := json.Unmarshal([]byte(out), &versions); err != nil {
		return nil, fmt.Errorf("graph reader: parsing package versions: %w", err)
	}
	return versions, nil
}

// packagesEnv is the environment variable in which a Python program passes its package
// versions to the scheduler it starts, as JSON with null for missing packages. It saves
// the scheduler from starting another Python process to find out, which would delay the
// first client. The scheduler reads graphs with that program's interpreter; see
// [interpreter.PythonEnv].
const packagesEnv = "GDASK_PYTHON_PACKAGES"

// parentVersions returns the package versions passed by the parent program, or nil if any
// of names is missing.
func (p Program) parentVersions(names []string) map[string]string {
	if p.Python != "" {
		return nil
	}

	var versions map[string]string
	if err := json.Unmarshal([]byte(os.Getenv(packagesEnv)), &versions); err != nil {
		return nil
	}

	for _, name := range names {
		if _, known := versions[name]; !known {
			return nil
		}
	}
	return versions
}

// variables returns the names of the environment variables passed to the reader, which
// the interpreter needs to find the user's packages.
func variables() []string {
	return []string{"PATH", "HOME", "USER", "LOGNAME", "LANG", "LANGUAGE", "TZ", "TMPDIR",
		"LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "VIRTUAL_ENV", "SSL_CERT_FILE"}
}

// variablePrefixes returns the name prefixes of additional variables to pass.
func variablePrefixes() []string {
	return []string{"LC_", "PYTHON", "CONDA_", "DASK_", "PYENV_", "OMP_", "OPENBLAS_", "MKL_", "GDASK_PYTHON_WORKER_"}
}

// Environment filters environ down to the variables passed to the reader.
func Environment(environ []string) []string {
	names := variables()
	prefixes := variablePrefixes()
	return slices.DeleteFunc(slices.Clone(environ), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return !slices.Contains(names, name) &&
			!slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
	})
}

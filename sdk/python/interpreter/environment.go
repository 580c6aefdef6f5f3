package interpreter

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/program"
	"github.com/gdask/gdask/sdk/program/delivery"
	"github.com/gdask/gdask/sdk/program/environment"
)

// Environment is a client's code, and perhaps its packages, ready for use on this host.
type Environment struct {
	// Python starts an interpreter with the sent packages, like a virtual environment's
	// bin/python. It is empty if only code was sent.
	Python string

	Version  string   // the client's Python version, such as "3.11"
	Path     []string // absolute code directories, for the front of sys.path
	Isolated bool     // whether the worker's own packages are hidden
	Root     string   // the directory that has all the code

	// Setup is equal for environments that differ only in the files under Root.
	Setup string

	id        string
	settings  taskSettings
	variables []string // set for Python, in addition to PATH
	held      []*environment.Directory
}

// OpenEnvironment fetches and unpacks the environment with the given ID, unless this host
// already has it. env is the worker's environment variables. The errors are meant for the
// client's user. The caller must close the Environment after its processes have exited.
func OpenEnvironment(ctx context.Context, fetcher *delivery.Fetcher, id string, env []string) (*Environment, error) {
	manifest, err := environment.Fetch(ctx, fetcher, id)
	if err != nil {
		return nil, err
	}

	store, err := program.OpenStore(fetcher.Store)
	if err != nil {
		return nil, err
	}
	copies, err := filepath.Abs(filepath.Join(store.Dir(), copiesDir))
	if err != nil {
		return nil, err
	}

	e, err := openManifest(ctx, manifest, env, func(role environment.Role, o environment.UnpackOptions) (*environment.Directory, error) {
		return environment.Unpack(ctx, fetcher, manifest.LayersOf(role), o)
	})
	if err != nil {
		return nil, err
	}

	files := []string{id}
	for _, l := range manifest.Layers {
		files = append(files, l.ID)
	}
	fetcher.Announce(ctx, id, files)

	e.id = id
	e.settings.Copies = copies
	return e, nil
}

// unpackFunc returns a directory with an environment's layers of one role.
type unpackFunc func(environment.Role, environment.UnpackOptions) (*environment.Directory, error)

func openManifest(ctx context.Context, manifest *environment.Manifest, env []string, unpack unpackFunc) (*Environment, error) {
	e := &Environment{Version: manifest.PythonVersion(), Isolated: manifest.Send == "environment"}

	code, err := e.hold(unpack(environment.Code, codeOptions(manifest)))
	if err != nil {
		return nil, err
	}

	e.Root = code
	e.Setup = fmt.Sprint(manifest.Description, manifest.LayersOf(environment.Package, environment.Interpreter))
	e.settings = taskSettings{Root: code, Directory: manifest.Directory, Variables: len(manifest.Variables) > 0}
	for _, entry := range manifest.Path {
		e.Path = append(e.Path, filepath.Join(code, entry))
	}

	if e.Isolated {
		if err := e.openPackages(ctx, manifest, withoutPythonSettings(env), unpack); err != nil {
			return nil, errors.Join(err, e.Close())
		}
	}
	return e, nil
}

// openPackages chooses an interpreter and gives it the sent packages. It rejects an unsuitable
// host before it downloads them.
func (e *Environment) openPackages(ctx context.Context, manifest *environment.Manifest, env []string, unpack unpackFunc) error {
	client := new(clientPython)
	if err := json.Unmarshal(manifest.Python, client); err != nil {
		return fmt.Errorf("invalid description of the client's Python: %w", err)
	}
	if !filepath.IsLocal(client.Name) {
		return fmt.Errorf("invalid name of the client's Python: %q", client.Name)
	}

	own, err := client.chooseInterpreter(ctx, env)
	if err != nil {
		return err
	}

	packages, err := e.hold(unpack(environment.Package, client.unpackOptions()))
	if err != nil {
		return err
	}

	v := venv{packages: packages, name: client.Name, path: client.Path, interpreter: own}
	switch {
	case client.Conda != nil:
		v.interpreter = filepath.Join(packages, "bin", client.Name)
		e.variables = append(e.variables, "CONDA_PREFIX="+packages)

	case own == "":
		sent, err := e.hold(unpack(environment.Interpreter, environment.UnpackOptions{}))
		if err != nil {
			return err
		}

		v.interpreter = filepath.Join(sent, "bin", client.Name)
		v.libraries = filepath.Join(sent, "lib")
		if bundle := client.Interpreter.hostCertificates(); bundle != "" && lookup(env, "SSL_CERT_FILE") == "" {
			e.variables = append(e.variables, "SSL_CERT_FILE="+bundle)
		}
	}

	prefix, err := v.create()
	if err != nil {
		return fmt.Errorf("create a virtual environment for the client's packages: %w", err)
	}

	e.Python = filepath.Join(prefix, "bin", "python")
	e.variables = append(e.variables, "VIRTUAL_ENV="+prefix, codeEnv+"="+strings.Join(e.Path, string(os.PathListSeparator)))

	zones := filepath.Join(packages, "share", "zoneinfo")
	if exists(zones) && !exists("/usr/share/zoneinfo/UTC") && lookup(env, "PYTHONTZPATH") == "" {
		e.variables = append(e.variables, "PYTHONTZPATH="+zones)
	}

	// The client has Dask, so only this package can be missing.
	if exists(filepath.Join(packages, client.mainSite(), "grpc")) {
		e.variables = append(e.variables, checkedEnv+"="+e.Python)
	}
	return nil
}

// hold keeps a directory until Close, and returns its path.
func (e *Environment) hold(dir *environment.Directory, err error) (string, error) {
	if err != nil {
		return "", err
	}

	e.held = append(e.held, dir)
	return dir.Path, nil
}

// defaultPath is the PATH of a worker that has none.
const defaultPath = "/usr/local/bin:/usr/bin:/bin"

// Variables returns the environment variables for the environment's Python, given the
// worker's. With sent packages, they are those of an activated virtual environment.
func (e *Environment) Variables(env []string) []string {
	settings, _ := json.Marshal(e.settings) // cannot fail for these types
	env = process.WithOverrides(env, map[string]string{settingsEnv: string(settings)})
	if !e.Isolated {
		return env
	}

	path := cmp.Or(lookup(env, "PATH"), defaultPath)
	added := append(slices.Clone(e.variables), "PATH="+filepath.Dir(e.Python)+string(os.PathListSeparator)+path)

	kept := slices.DeleteFunc(withoutPythonSettings(env), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return lookup(added, name) != ""
	})
	return append(kept, added...)
}

// withoutPythonSettings returns a copy of env without the variables that describe the worker's own Python.
func withoutPythonSettings(env []string) []string {
	names := []string{
		"PYTHONPATH", "PYTHONHOME", "PYTHONPLATLIBDIR", "PYTHONEXECUTABLE", "PYTHONDONTWRITEBYTECODE", "CONDA_PREFIX", codeEnv, overridesEnv,
	}

	return slices.DeleteFunc(slices.Clone(env), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return slices.Contains(names, name)
	})
}

// Close allows the environment's files to be evicted from the cache.
func (e *Environment) Close() (err error) {
	for _, dir := range e.held {
		err = errors.Join(err, dir.Close())
	}

	e.held = nil
	return err
}

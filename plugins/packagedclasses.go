package plugins

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	gdasktasks "github.com/gdask/gdask/sdk/python/gdask_tasks"
	"github.com/gdask/gdask/sdk/python/interpreter"
	"github.com/gdask/gdask/sdk/worker"
)

// classConfigEnv holds the JSON configuration of a Python class. The Python package sets
// it for a class that it has already checked, which may exist only in its main module.
const classConfigEnv = "GDASK_PYTHON_CLASS_CONFIG"

// classConfigsEnv is like classConfigEnv for a list of classes. Its object is keyed by their names.
const classConfigsEnv = "GDASK_PYTHON_CLASS_CONFIGS"

// classFilesEnv has the module and the file of each such class, by name, so that a reload can notice their edits.
const classFilesEnv = "GDASK_PYTHON_WORKER_CLASS_FILES"

// mergesConfigEnv is set by the Python package if gdask's configuration has more values for those
// classes. Otherwise, its worker-config may be for a class that the program has replaced.
const mergesConfigEnv = "GDASK_PYTHON_WORKER_MERGES_CONFIG"

// entryPointGroup is the group of the entry points that name worker classes.
const entryPointGroup = "gdask.worker_classes"

// packagedClasses holds what is known about worker classes in Python packages and modules.
type packagedClasses struct {
	checkedConfig  map[string]any            // from classConfigEnv; nil if it is not set
	checkedConfigs map[string]map[string]any // from classConfigsEnv
	checkedFiles   map[string][2]string      // from classFilesEnv

	mu    sync.Mutex               // held while Python runs, so that concurrent starts share one probe
	found map[string]catalog.Entry // by name
}

// checked returns the configuration of a class, if the Python package has checked it.
func (p *packagedClasses) checked(name string) (config map[string]any, ok bool) {
	if !catalog.IsDotted(name) {
		return nil, false
	}
	if config, ok := p.checkedConfigs[name]; ok {
		return config, true
	}
	return p.checkedConfig, p.checkedConfig != nil
}

// takeObject decodes an environment variable into object if it is set, and hides it from workers.
func (c *WorkerClasses) takeObject(variable string, object any) error {
	if text := c.environ.get(variable); text != "" {
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		if err := d.Decode(object); err != nil {
			return fmt.Errorf("%s is not a JSON object: %w", variable, err)
		}
	}

	c.environ = slices.DeleteFunc(slices.Clone(c.environ), func(e string) bool {
		return strings.HasPrefix(e, variable+"=")
	})
	return nil
}

// addPackagedClasses makes the catalog ask Python for the names that it does not know.
func (c *WorkerClasses) addPackagedClasses() error {
	if err := c.takeObject(classConfigEnv, &c.packaged.checkedConfig); err != nil {
		return err
	}
	if err := c.takeObject(classConfigsEnv, &c.packaged.checkedConfigs); err != nil {
		return err
	}
	if err := c.takeObject(classFilesEnv, &c.packaged.checkedFiles); err != nil {
		return err
	}

	if c.settings.Scripts[worker.Dask] != nil { // otherwise this program has no Python classes at all
		c.packaged.found = map[string]catalog.Entry{}
		c.catalog.FindInPython = c.findInPython
	}
	return nil
}

// probeResult is the output of findclass.py.
type probeResult struct {
	Python    string
	Installed []struct{ Name, Target, Version string }
	Error     string // why the requested class is unusable
	Class     *struct {
		catalog.PythonClass
		Problems [][2]string // field and message
		Used     string      // the file of its top-level module
		Hidden   string      // a different module of that name in Settings.ModuleDirs
	}
}

// probeScript runs findclass.py. It exits abruptly because an imported module may have
// started threads.
var probeScript = gdasktasks.FindClass + fmt.Sprintf("\nprobe(sys.argv[1], sys.argv[2:])\nprint(%q, flush=True)\nos._exit(0)",
	"\n"+interpreter.Marker)

// probe asks the workers' interpreter about the named class, or only for the installed
// ones if name is empty. It uses the environment of the selected class. If config is not
// nil, the class checks it.
func (c *WorkerClasses) probe(ctx context.Context, selected, name string, config []byte) (p probeResult, err error) {
	env := c.withPython(c.processEnvironment(pythonEntry(selected, catalog.PythonClass{})), false)
	if config != nil { // not an argument, which other users could read
		env = process.WithOverrides(env, map[string]string{classConfigEnv: string(config)})
	}
	if env, err = c.withStoredModules(env, selected); err != nil {
		return p, err
	}

	args := append([]string{name}, c.settings.ModuleDirs...)
	out, err := interpreter.AskIn(ctx, c.settings.Directory, "", interpreter.WorkerKey, env, probeScript, args...)
	if err != nil {
		return p, err
	}

	err = json.Unmarshal([]byte(out), &p)
	return p, err
}

// findInPython implements catalog.Catalog.FindInPython.
func (c *WorkerClasses) findInPython(name string) (catalog.Entry, error) {
	if _, ok := c.packaged.checked(name); ok {
		class := catalog.PythonClass{Target: name}
		if found, ok := c.packaged.checkedFiles[name]; ok { // its workers report the other modules
			class.File = found[1]
			class.Modules = map[string]string{found[0]: class.File}
		}
		return pythonEntry(name, class), nil
	}

	c.packaged.mu.Lock()
	defer c.packaged.mu.Unlock()

	if e, ok := c.packaged.found[name]; ok {
		return e, nil
	}

	e, err := c.describeInPython(c.closing, name)
	if _, isMissing := errors.AsType[*catalog.NotInPythonError](err); isMissing && c.builtins[name] != nil {
		e = catalog.Entry{Kind: worker.Kind, Name: name, Builtin: true} // remembered, so that Python is asked only once
	} else if err != nil {
		return e, err
	}

	c.packaged.found[name] = e
	return e, nil
}

func pythonEntry(name string, class catalog.PythonClass) catalog.Entry {
	return catalog.Entry{Kind: worker.Kind, Name: name, Builtin: true, Python: &class}
}

// describeInPython imports a class and checks that its settings apply to it.
func (c *WorkerClasses) describeInPython(ctx context.Context, name string) (catalog.Entry, error) {
	result, err := c.probe(ctx, name, name, nil)
	host, _ := os.Hostname() // only for messages
	_, noPython := errors.AsType[*interpreter.MissingError](err)
	switch {
	case noPython && !catalog.IsDotted(name):
		return catalog.Entry{}, &catalog.NotInPythonError{
			Searched: "no Python interpreter with Dask was found to search for entry points",
		}
	case err != nil:
		return catalog.Entry{}, fmt.Errorf("worker class %s on %s: %w", name, host, err)
	case result.Error != "":
		return catalog.Entry{}, fmt.Errorf("worker class %s cannot be loaded by %s on %s: %s",
			name, result.Python, host, result.Error)
	}

	missing := &catalog.NotInPythonError{
		Searched: fmt.Sprintf("%s on %s has no such entry point in %s", result.Python, host, entryPointGroup),
	}
	target := name
	for _, installed := range result.Installed {
		missing.Names = append(missing.Names, installed.Name)
		if installed.Name == name {
			target = installed.Target
		}
	}

	if result.Class == nil {
		return catalog.Entry{}, missing
	}

	result.Class.Target = target
	if result.Class.Hidden != "" {
		c.settings.Logger.Warn("worker class does not come from the module next to the configuration file; "+
			"to use that one, start from its directory or add it to PYTHONPATH",
			"class", name, "used", result.Class.Used, "ignored", result.Class.Hidden)
	}

	switch s := c.classes[name]; {
	case s.Checksum != "" || len(s.Args) > 0:
		err = fmt.Errorf("worker class %s is a Python class, so checksum and args do not apply to it; remove them", name)
	case !catalog.HasVersion(result.Class.Version, s.Version):
		err = fmt.Errorf("worker class %s is version %s for %s on %s, but the configuration requires %s; "+
			"install that version or change the requirement",
			name, result.Class.Version, result.Python, host, s.Version)
	}

	return pythonEntry(name, result.Class.PythonClass), err
}

// ListPythonClasses returns the worker classes that installed Python packages provide,
// including unusable ones. Without Python, there are none.
func (c *WorkerClasses) ListPythonClasses(ctx context.Context) ([]catalog.Entry, error) {
	p, err := c.probe(ctx, "", "", nil)
	if _, noPython := errors.AsType[*interpreter.MissingError](err); noPython {
		return nil, nil
	}

	others := slices.DeleteFunc(c.List(), func(e catalog.Entry) bool { return e.Builtin && e.Name == c.catalog.LastResort })
	entries := make([]catalog.Entry, len(p.Installed))
	var importing sync.WaitGroup // separate processes, so that a broken class hides no other
	for i, installed := range p.Installed {
		e := &entries[i]
		*e = pythonEntry(installed.Name, catalog.PythonClass{Target: installed.Target, Version: installed.Version})

		switch {
		case !pluginhandshake.ValidName(e.Name):
			e.Problem = "invalid name; rename the entry point, using lowercase letters, digits and hyphens"
		case slices.ContainsFunc(others, func(other catalog.Entry) bool { return other.Name == e.Name }):
			e.Problem = "not used: a built-in class or an executable of the same name takes precedence"
		default:
			importing.Go(func() {
				described, err := c.describeInPython(ctx, e.Name)
				if err != nil {
					e.Problem, _, _ = strings.Cut(err.Error(), "\n")
					return
				}
				*e = described
			})
		}
	}

	importing.Wait()
	return entries, err
}

// withPythonClass makes spec serve a class from a Python package: with Dask's worker if it
// is a subclass of that, and otherwise with the Go worker.
func (c *WorkerClasses) withPythonClass(plugin catalog.Entry, spec launch.Spec) launch.Spec {
	class := plugin.Python
	if class.Dask == "" {
		return c.withPythonClasses([]catalog.Entry{plugin}, spec)
	}

	spec.Version = "" // checked when the class was found

	config := map[string]any{"class": class.Dask}
	if len(spec.Config) > 0 {
		config["options"] = spec.Config
	}
	spec.Config = config

	spec.Env = withAppended(spec.Env, modulePathEnv, class.Directory)
	spec.Env = withAppended(spec.Env, classPathEnv, class.ModuleDir)
	return c.withScript(worker.Dask, spec)
}

const (
	modulePathEnv = "PYTHONPATH"
	classPathEnv  = "GDASK_PYTHON_WORKER_CLASS_PATH" // searched last, so that it cannot hide the modules of tasks
)

// withAppended appends directories, if there are any, to a variable that lists them.
func withAppended(env []string, variable, directories string) []string {
	if directories == "" {
		return env
	}

	const separator = string(os.PathListSeparator)
	path := strings.TrimPrefix(environment(env).get(variable)+separator+directories, separator)
	return process.WithOverrides(env, map[string]string{variable: path})
}

// withPythonClasses makes the spec of a built-in engine serve subclasses of gdask.WorkerClass,
// outermost first, each with its own configuration and environment variables.
func (c *WorkerClasses) withPythonClasses(entries []catalog.Entry, spec launch.Spec) launch.Spec {
	var classes []interpreter.Class
	configs := map[string]any{}

	for _, e := range entries {
		classes = append(classes, interpreter.Class{Name: e.Name, Version: e.Python.Version, Schema: e.Python.Schema})

		config, ok := c.packaged.checked(e.Name)
		if !ok || c.environ.get(mergesConfigEnv) != "" {
			config = configjson.Merge(c.classes[e.Name].Config, config)
		}
		if len(config) > 0 {
			configs[e.Name] = config
		}

		if e.Name != spec.Name { // otherwise spec has them already
			spec.Env = c.withClassVariables(e.Name, spec.Env)
		}
		spec.Env = withAppended(spec.Env, classPathEnv, e.Python.ModuleDir)
	}

	served := classes[0]
	spec.Config, _ = configs[served.Name].(map[string]any)
	spec.ConfigName = configName(entries[0])
	if len(classes) > 1 {
		served = interpreter.ClassList(classes)
		spec.Config = configs
	}

	described, _ := json.Marshal(served) // cannot fail, because the schemas are valid JSON
	spec.Version = ""                    // checked when the classes were found
	spec.Env = process.WithOverrides(spec.Env, map[string]string{
		pluginhandshake.NameEnv: interpreter.ClassPlugin,
		interpreter.ClassEnv:    string(described),
	})
	return spec
}

// withClassVariables adds the environment variables that are configured for a Python class. The
// classes share a process, so their module paths add up.
func (c *WorkerClasses) withClassVariables(class string, env []string) []string {
	for name, value := range c.classes[class].Env {
		switch _, isOverridden := c.settings.Nanny.Env[name]; {
		case isOverridden:
		case name == modulePathEnv:
			env = withAppended(env, name, value)
		default:
			env = process.WithOverrides(env, map[string]string{name: value})
		}
	}
	return env
}

// validatePythonClass asks a subclass of gdask.WorkerClass to check its configuration. A
// subclass of Dask's worker takes any keyword arguments.
func (c *WorkerClasses) validatePythonClass(ctx context.Context, plugin catalog.Entry) error {
	if len(plugin.Python.Schema) == 0 {
		return nil
	}

	return c.applyConfig(plugin, plugin.Python.Schema, func(config []byte) error {
		if config == nil {
			config = []byte("{}")
		}

		p, err := c.probe(ctx, plugin.Name, plugin.Name, config)
		if err != nil {
			return err
		}
		if p.Class == nil {
			return errors.New(p.Error)
		}

		var errs []error
		for _, problem := range p.Class.Problems {
			errs = append(errs, &field.Error{Field: problem[0], Err: errors.New(problem[1])})
		}
		return errors.Join(errs...)
	})
}

// checkDaskSubclass returns an error if the configuration of a class that runs Dask's
// workers names a subclass that they cannot import.
func (c *WorkerClasses) checkDaskSubclass(ctx context.Context, plugin catalog.Entry) error {
	if !plugin.Builtin || c.settings.Scripts[plugin.Name] == nil || c.classes[plugin.Name].Config["class"] == nil {
		return nil
	}

	return c.applyConfig(plugin, nil, func(text []byte) error {
		var config struct{ Class string }
		if err := json.Unmarshal(text, &config); err != nil {
			return err
		}

		p, err := c.probe(ctx, plugin.Name, config.Class, nil)
		switch {
		case err != nil:
		case p.Class == nil:
			err = fmt.Errorf("%s cannot be loaded by %s: %s",
				config.Class, p.Python, cmp.Or(p.Error, "expected a dotted name, such as package.Worker"))
		case p.Class.Dask == "" || p.Class.Directory != "" || !catalog.IsDotted(config.Class):
			err = fmt.Errorf("must name a subclass of distributed.Worker on the module path; "+
				"select this class with worker-class: %s", config.Class)
		default:
			return nil
		}

		return &field.Error{Field: "class", Err: err}
	})
}

package plugins

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gdask/gdask/plugins/catalog"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/clustermanager"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/printer"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/pluginhandshake"
	"github.com/gdask/gdask/sdk/worker"
)

// launcher finds the plugins of one kind and builds their launch specs. [WorkerClasses],
// [CommPlugins], [ClusterManagers] and [AdmissionPlugins] each embed one and add kind-specific
// behavior. C is the type of the built-in classes.
type launcher[C builtinClass] struct {
	settings     Settings
	environ      environment
	classes      map[string]classSettings // settings for this kind, by name
	builtins     map[string]C             // built-in classes, by name
	catalog      catalog.Catalog
	printer      *printer.Printer // nil if plugin output is only logged
	runDir       *runDirectory
	descriptions *descriptions
	files        *fileHistory
	builds       *builds                  // files offered to jobs
	fetched      map[string]*fetchedClass // by name; nil except in a job; see [WorkerClasses.JoinCluster]
	fileServer   *fileServer              // likewise

	frozenAfter time.Duration // see supervise.Settings
}

// builtinClass is a class compiled into this program.
type builtinClass interface {
	Name() string
	Validate(config []byte) error
}

// schemaOf returns the JSON schema of a class's configuration.
func schemaOf(class builtinClass) []byte {
	switch c := class.(type) {
	case *worker.Class:
		return c.Describe().ConfigSchema
	case *clustermanager.Class:
		return c.Describe().ConfigSchema
	}
	return nil // built-in protocols take no configuration
}

// classSettings holds the settings for a class of any kind. Run is "" for kinds that do
// not support it.
type classSettings struct {
	ClassSettings
	Run string
}

// withRun converts protocol or manager settings to classSettings.
func withRun[S ProtocolSettings | ManagerSettings](settings map[string]S) map[string]classSettings {
	classes := make(map[string]classSettings, len(settings))
	for name, s := range settings {
		classes[name] = classSettings(s)
	}
	return classes
}

// newLauncher returns a launcher for the given plugin kind.
func newLauncher[C builtinClass](
	kind string, s Settings, classes map[string]classSettings, builtins []C,
) (launcher[C], error) {
	if s.Logger == nil {
		return launcher[C]{}, errors.New("plugins: Settings.Logger is required")
	}

	l := launcher[C]{
		settings:     s,
		environ:      environmentOf(s),
		classes:      classes,
		builtins:     map[string]C{},
		runDir:       &runDirectory{},
		descriptions: &descriptions{},
		builds:       &builds{},
		files:        newFileHistory(),
	}

	if s.Output != nil && !s.HideOutput {
		l.printer = printer.New(s.Output)
	}

	l.catalog = catalog.Catalog{
		Kind:         kind,
		Commands:     map[string]string{},
		Override:     map[string]bool{},
		HasChecksum:  map[string]bool{},
		Versions:     map[string]string{},
		NotInstalled: map[string]string{},
		VersionOf:    l.versionOf,
		DirGroups: catalog.DefaultDirGroups(s.Dirs, l.environ.get("GDASK_PLUGIN_PATH"),
			l.environ.get("XDG_DATA_HOME"), l.environ.get("HOME"), s.Directory),
	}

	l.catalog.LockedChecksum = func(name string) string {
		locked, err := s.readLock()
		if err != nil { // starting the plugin reports that
			return ""
		}
		return locked.Checksum(kind, name)
	}

	if !s.inJob() {
		l.catalog.InstallHint = fmt.Sprintf(`run "%s SOURCE" to install it from a directory, file, URL or Go package, `+
			"or name its directory with --plugin-dir or plugins.dirs", s.installCommand())
	}

	locked, err := s.readLock()
	if err != nil {
		return launcher[C]{}, err
	}

	for _, key := range locked.Keys() {
		if lockedKind, name, _ := strings.Cut(key, "/"); lockedKind == kind {
			l.catalog.NotInstalled[name] = s.notInstalled(kind, name, l.Directories())
			l.catalog.HasChecksum[name] = locked.Checksum(kind, name) != ""
		}
	}

	for _, b := range builtins {
		l.builtins[b.Name()] = b
		l.catalog.Builtins = append(l.catalog.Builtins, b.Name())
	}

	for name, class := range classes {
		if class.Engine != "" && kind != pluginhandshake.KindWorker {
			return launcher[C]{}, fmt.Errorf("%s plugin %q: Engine applies only to worker classes; remove it", kind, name)
		}

		l.catalog.Override[name] = class.Override
		l.catalog.Versions[name] = class.Version
		l.catalog.HasChecksum[name] = l.catalog.HasChecksum[name] || class.Checksum != ""
		if class.Command != "" {
			l.catalog.Commands[name] = class.Command
		}
	}

	return l, nil
}

// List returns all known plugins of this kind, including unusable ones.
func (l *launcher[C]) List() []catalog.Entry { return l.catalog.List() }

// Directories returns the plugin directories in search order.
func (l *launcher[C]) Directories() []string { return l.catalog.Directories() }

// UnknownKinds returns the files in the plugin directories that are named like plugins
// but have an unknown kind.
func (l *launcher[C]) UnknownKinds() []catalog.Entry { return l.catalog.UnknownKinds() }

// Resolve finds a plugin by name.
func (l *launcher[C]) Resolve(name string) (catalog.Entry, error) {
	if f := l.storedFile(name); f != nil {
		return l.storedEntry(f)
	}
	return l.catalog.Resolve(name)
}

// Warnings returns the likely mistakes that do not prevent the selected plugins from starting:
// builds of them that are skipped or stale, and settings for other plugins that cannot be found.
func (l *launcher[C]) Warnings(selected []string) (warnings []error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(selected))) {
		warnings = append(warnings, l.catalog.Skipped(name)...)
		warnings = append(warnings, l.StaleBuilds([]string{name})...)
	}

	for _, name := range slices.Sorted(maps.Keys(l.classes)) {
		if slices.Contains(selected, name) {
			continue
		}
		if _, err := l.catalog.Resolve(name); errors.Is(err, catalog.ErrNotFound) {
			warnings = append(warnings, field.Errorf("%s has no effect: %w", sectionName(l.catalog.Kind, name), err))
		}
	}
	return warnings
}

// checkRun rejects settings that would have no effect, for kinds whose built-in classes
// can run either in-process or in a separate process. option is the settings field, and
// noun is the term for the class in messages. If takesConfig is set, in-process classes
// accept a Config.
func (l *launcher[C]) checkRun(option, noun string, takesConfig bool) error {
	for _, name := range slices.Sorted(maps.Keys(l.classes)) {
		e := catalog.Entry{Name: name}
		s := l.classes[name]

		if _, ok := l.builtins[name]; ok { // external plugins are resolved on demand
			var err error
			if e, err = l.catalog.Resolve(name); err != nil {
				return err
			}
		}

		effect := "where its settings have no effect"
		used := classSettings{}
		if takesConfig {
			effect = "where only its config applies"
			used.Config = s.Config
		}

		option := field.Name(option + "[" + name + "]")
		switch {
		case !e.Builtin && s.Run != "":
			return field.Errorf("%s: supported only for built-in %ss; remove it", option+".Run", noun)
		case e.Builtin && s.Run != RunProcess && !reflect.DeepEqual(s, used):
			return field.Errorf("%s: the built-in %s runs in this process, %s; set %s to %q",
				option, noun, effect, option+".Run", RunProcess)
		}
	}

	return nil
}

// launchSpec returns the command, environment and configuration for a plugin. The plugin
// gets its own directory because it may outlive this process.
func (l *launcher[C]) launchSpec(plugin catalog.Entry) (launch.Spec, error) {
	class := l.classes[plugin.Name].ClassSettings
	spec := launch.Spec{
		Kind:         plugin.Kind,
		Name:         plugin.Name,
		AnyName:      class.Command != "", // the user chose both the file and its name
		Path:         plugin.Path,
		Args:         class.Args,
		Checksum:     class.Checksum,
		Version:      class.Version,
		MTLS:         class.MTLS == "on" || (class.MTLS != "off" && !plugin.Builtin),
		TLSOptional:  class.MTLS != "on",
		StartTimeout: class.StartTimeout,
		Env:          l.environment(plugin, class.Env),
		WorkDir:      l.settings.Directory,
		Config:       class.Config,
		ConfigName:   configName(plugin),
		Dirs:         process.RunDirBases(l.environ.get("XDG_RUNTIME_DIR")),
		Logger:       l.settings.Logger.Named(plugin.Name),
	}
	if plugin.Builtin {
		return spec, nil
	}

	// The first start runs the file that the caller chose, unless a cluster chooses. Restarts pick up upgrades.
	var started atomic.Bool
	spec.Locate = func(ctx context.Context, s *launch.Spec) error {
		isChosenByCluster := l.files.isInCluster() && l.ownFile(plugin.Name) != nil
		if !started.Swap(true) && !isChosenByCluster {
			return nil
		}
		return l.relocate(ctx, plugin, s)
	}

	err := l.pin(plugin, &spec)
	return spec, err
}

// relocate updates spec with the file that now provides a plugin.
func (l *launcher[C]) relocate(ctx context.Context, plugin catalog.Entry, spec *launch.Spec) error {
	if err := l.fetched[plugin.Name].update(ctx); err != nil {
		return err
	}

	if !l.fetched[plugin.Name].isChosen() {
		// After an error, the previous path is still worth trying, and is verified as usual.
		// It is not if the file there must not start.
		current, err := l.Resolve(plugin.Name)
		if err != nil && l.storedFile(plugin.Name) != nil {
			return err
		}
		if err == nil && !current.Builtin {
			plugin = current
		}
	}
	return l.pin(plugin, spec)
}

// environment returns a plugin's environment, including the variables in extra. A built-in
// plugin re-executes this program, with an environment variable selecting the class to
// serve.
func (l *launcher[C]) environment(plugin catalog.Entry, extra map[string]string) []string {
	if !plugin.Builtin {
		return process.Environment(l.environ, l.classes[plugin.Name].EnvPassthrough, extra)
	}

	variables := map[string]string{}
	maps.Copy(variables, extra)
	variables[pluginhandshake.NameEnv] = plugin.Name

	// The names can differ: subprocess is threadpool in a separate process.
	if class, ok := l.builtins[plugin.Name]; ok {
		variables[pluginhandshake.NameEnv] = class.Name()
	}
	return process.FullEnvironment(l.environ, variables)
}

// printAs returns a function that prints plugin output prefixed with title, or nil if
// output is only logged.
func (l *launcher[C]) printAs(title string) func(lines []string) {
	if l.printer == nil {
		return nil
	}
	return func(lines []string) { l.printer.Print(title, lines) }
}

// validate asks a class to validate its configuration, and returns all problems as a
// joined error. For an external plugin, it starts a temporary process using spec.
func (l *launcher[C]) validate(ctx context.Context, name string, spec func(catalog.Entry) (launch.Spec, error)) error {
	resolve := l.catalog.Resolve // a program that holds a plugin validates its upgrade
	if l.files.isInCluster() {
		resolve = l.Resolve
	}

	plugin, err := resolve(name)
	if err != nil {
		return err
	}
	if class, ok := l.builtins[plugin.Name]; ok && plugin.Builtin {
		return l.applyConfig(plugin, schemaOf(class), class.Validate)
	}

	s, err := spec(plugin)
	if err != nil {
		return err
	}
	return launch.Validate(ctx, s)
}

// applyConfig encodes a built-in class's configuration and passes it to apply.
func (l *launcher[C]) applyConfig(plugin catalog.Entry, schema []byte, apply func(config []byte) error) error {
	config := l.classes[plugin.Name].Config
	option := configName(plugin)
	text, err := configjson.Encode(config, schema)
	if err != nil {
		return field.Errorf("%s: %w", option, err)
	}

	err = apply(text)
	return launch.ConfigError(option, config, err)
}

// configName returns the name of the option that holds a plugin's configuration.
func configName(plugin catalog.Entry) field.Name {
	return sectionName(plugin.Kind, plugin.Name) + ".Config"
}

// sectionName returns the name of the option that holds a plugin's settings.
func sectionName(kind, name string) field.Name {
	group := map[string]string{
		pluginhandshake.KindWorker:    "Classes",
		pluginhandshake.KindComm:      "Protocols",
		pluginhandshake.KindCluster:   "Managers",
		pluginhandshake.KindAdmission: "Admission",
	}[kind]
	return field.Name("Plugins." + group + "[" + name + "]")
}

// close releases the resources shared by the plugins, which must all have exited.
func (l *launcher[C]) close(ctx context.Context) error {
	if l.printer != nil {
		l.printer.Flush(ctx)
	}

	l.fileServer.close()

	var errs []error
	for _, f := range l.fetched {
		errs = append(errs, f.close())
	}
	return errors.Join(append(errs, l.runDir.close(), l.files.close())...)
}

// environment is this process's environment, as name=value entries.
type environment []string

func environmentOf(s Settings) environment {
	if s.Environ == nil {
		return os.Environ()
	}
	return s.Environ
}

func (e environment) get(name string) string {
	for _, kv := range slices.Backward(e) {
		if k, v, ok := strings.Cut(kv, "="); ok && k == name {
			return v
		}
	}
	return ""
}

package cluster

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/plugins/launch"
	"github.com/gdask/gdask/sdk/helper/field"
)

// overridesClass reports whether the pool has its own settings for its worker class.
func (s *PoolOptions) overridesClass() bool { return len(s.Config) > 0 || s.Version != "" }

// withOverrides returns the cluster's plugin settings with the pool's applied.
func (s *PoolOptions) withOverrides(settings plugins.Settings) plugins.Settings {
	if !s.overridesClass() {
		return settings
	}

	classes := map[string]plugins.ClassSettings{}
	maps.Copy(classes, settings.Classes)

	overrides, _ := s.classList() // checked with the other options
	for _, override := range overrides {
		class := classes[override.name]
		class.Config = configjson.Merge(class.Config, override.config)
		class.Version = cmp.Or(override.version, class.Version)
		classes[override.name] = class
	}

	settings.Classes = classes
	return settings
}

// forJobs returns the options for the pool's jobs. They exclude the secrets of plugins
// that do not run there.
func (s *PoolOptions) forJobs(o LocalOptions) *LocalOptions {
	p := s.withOverrides(o.Plugins)
	p.Classes = maps.Clone(p.Classes)
	p.Managers = maps.Clone(p.Managers)
	p.Admission = nil

	for name, class := range p.Classes {
		if !slices.Contains(plugins.SplitClasses(s.WorkerClass), name) {
			class.Config = configjson.WithoutSecrets(class.Config)
			p.Classes[name] = class
		}
	}

	for name, manager := range p.Managers {
		manager.Config = configjson.WithoutSecrets(manager.Config)
		p.Managers[name] = manager
	}

	if !s.onThisMachine() { // the manager chooses a job's directory
		p.Directory = ""
	}

	o.Plugins = p
	return &o
}

// checkSecrets reports the secrets in a plugin's configuration that cannot be read.
func checkSecrets(option field.Name, config map[string]any) error {
	return launch.ConfigError(option+".Config", config, configjson.CheckSecrets(config))
}

// attribute rewrites errors from the pool's class, which knows only the merged settings,
// so that they name the pool's options unless the value came from the cluster's.
func (s *PoolOptions) attribute(err error, settings plugins.Settings) error {
	if err == nil || !s.overridesClass() {
		return err
	}

	classes, _ := s.classList() // checked with the other options
	rename := func(n field.Name) field.Name {
		for _, class := range classes {
			suffix, ok := strings.CutPrefix(string(n), string(classOption(class.name))+".Config")
			if !ok || len(class.config) == 0 {
				continue
			}

			path := strings.FieldsFunc(suffix, func(r rune) bool { return r == '.' || r == '[' })
			inherited := settings.Classes[class.name].Config
			if len(path) > 0 && !configjson.Has(class.config, path) && configjson.Has(inherited, path) {
				return n
			}
			return class.option + field.Name(suffix)
		}
		return n
	}

	var errs []error
	for _, e := range splitErrors(err) {
		errs = append(errs, s.renameFields(e, rename))
	}
	return errors.Join(errs...)
}

// renameFields returns err with other field names.
func (s *PoolOptions) renameFields(err error, rename func(field.Name) field.Name) error {
	// Each name is enclosed in marks, so that splitting the text puts the names at odd indexes.
	const mark = "\x00"
	var last field.Name
	text := field.Text(err, func(n field.Name) string {
		last = rename(n)
		return mark + string(last) + mark
	})

	classes, _ := s.classList() // checked with the other options
	for _, class := range classes {
		if class.version != "" { // the catalog's advice names the class's key
			text = strings.ReplaceAll(text, "plugins.worker."+class.name+".version", mark+string(s.field("Version"))+mark)
		}
	}

	var parts []any
	for i, part := range strings.Split(text, mark) {
		parts = append(parts, part)
		if i%2 == 1 {
			parts[i] = field.Name(part)
		}
	}

	renamed := field.Errorf(strings.Repeat("%s", len(parts)), parts...)
	if last == "" {
		return renamed
	}
	return field.At(last, renamed)
}

// splitErrors returns the errors that errors.Join combined.
func splitErrors(err error) (errs []error) {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}

	// An error that adds its own text to those that it wraps must stay whole.
	parts := joined.Unwrap()
	if len(parts) == 0 || errors.Join(parts...).Error() != err.Error() {
		return []error{err}
	}

	for _, e := range parts {
		errs = append(errs, splitErrors(e)...)
	}
	return errs
}

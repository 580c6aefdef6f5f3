package cluster

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/worker"
)

// poolClass is one of a pool's worker classes, with the pool's settings for it.
type poolClass struct {
	name    string
	config  map[string]any
	version string
	option  field.Name // holds config
}

// classList returns the pool's classes, outermost first. The error reports settings that
// belong to none of them.
func (s *PoolOptions) classList() ([]poolClass, error) {
	names := plugins.SplitClasses(s.WorkerClass)
	if len(names) == 1 {
		version := strings.TrimPrefix(s.Version, names[0]+"=")
		return []poolClass{{name: names[0], config: s.Config, version: version, option: s.field("Config")}}, nil
	}

	configs, err := ConfigsByClass(s.WorkerClass, s.Config, s.field("Config"))
	classes := make([]poolClass, len(names))
	for i, name := range names {
		classes[i] = poolClass{name: name, config: configs[name], option: s.field(field.Name("Config." + name))}
	}

	for _, entry := range strings.FieldsFunc(s.Version, func(r rune) bool { return r == ',' || r == ' ' }) {
		name, version, _ := strings.Cut(entry, "=")
		i := slices.Index(names, WorkerClass(name))
		if i < 0 || version == "" {
			return classes, errors.Join(err, field.Errorf("%s is %s, but the pool has the worker classes %s; "+
				"name the class of each version, as in %s=1.2", s.field("Version"), s.Version, s.WorkerClass, names[0]))
		}
		classes[i].version = version
	}

	return classes, err
}

// ConfigsByClass divides a configuration among the worker classes in list. A single class gets
// all of it. For several classes, it is keyed by class name. Errors refer to option.
func ConfigsByClass(list string, config map[string]any, option field.Name) (map[string]map[string]any, error) {
	names := plugins.SplitClasses(list)
	if len(names) == 1 {
		return map[string]map[string]any{names[0]: config}, nil
	}

	configs := map[string]map[string]any{}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(config)) {
		i := slices.Index(names, key)
		if i < 0 { // environment variables have neither case nor hyphens
			i = slices.IndexFunc(names, func(name string) bool { return configjson.SameKey(name, key) })
		}

		own := configjson.Mapping(config[key])
		if i < 0 || (own == nil && config[key] != nil) {
			errs = append(errs, field.Errorf("%s: with the worker classes %s, each key must be one of their names "+
				"and hold that class's settings, as in %s: {KEY: VALUE}", option+field.Name("."+key), list, names[0]))
			continue
		}
		configs[names[i]] = configjson.Merge(configs[names[i]], own)
	}

	return configs, errors.Join(errs...)
}

// HasCustomClass reports whether a list of worker classes has one that is not built in.
func HasCustomClass(list string) bool {
	return slices.ContainsFunc(plugins.SplitClasses(WorkerClass(list)), isCustomClass)
}

func isCustomClass(name string) bool {
	return !slices.Contains([]string{"", worker.Subprocess, worker.Threadpool, worker.Python, worker.Dask}, name)
}

// isForPython reports whether the pool's workers are the python or dask class, possibly within others.
func (s *PoolOptions) isForPython() bool {
	names := plugins.SplitClasses(s.WorkerClass)
	innermost := names[len(names)-1]
	return innermost == worker.Python || innermost == worker.Dask
}

// classOption returns the name of the option that holds the cluster's settings for a class.
func classOption(name string) field.Name { return field.Name("Plugins.Classes[" + name + "]") }

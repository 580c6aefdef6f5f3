package settings

import (
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/gdask/gdask/core/cluster"
	"github.com/gdask/gdask/core/config"
	"github.com/gdask/gdask/plugins"
	"github.com/gdask/gdask/plugins/configjson"
	"github.com/gdask/gdask/sdk/helper/field"
	"github.com/gdask/gdask/sdk/helper/process"
)

// Explain rewrites an option error in the user's terms. It adds the file and line, and
// replaces Go field names with the names of keys, environment variables or flags.
func (s *Settings) Explain(err error) error {
	if err == nil {
		return nil
	}

	errs := config.Split(refusedConfig(err))
	for i, e := range errs {
		if missing, ok := errors.AsType[*missingSecret](e); ok {
			errs[i] = missing.error
		}
	}

	errs = config.Split(s.loaded.Explain(errors.Join(errs...), s.keyOf))
	for _, m := range s.Options.Plugins.Managers { // a batch system may quote the job that it rejects
		redactor := configjson.NewRedactor(m.Config)
		for i := range errs {
			errs[i] = redactor.Error(errs[i])
		}
	}

	for i := range errs {
		errs[i] = config.Shorten(errs[i])
	}
	return errors.Join(errs...)
}

// refusedConfig unwraps the configuration errors that a plugin reported at startup, so
// that each can get its own line number. Other errors are returned unchanged.
func refusedConfig(err error) error {
	start, ok := errors.AsType[*process.StartError](err)
	if !ok || start.Reason != process.ReasonConfig {
		return err
	}

	for e := start.Err; e != nil; e = errors.Unwrap(e) {
		if _, joined := e.(interface{ Unwrap() []error }); joined {
			return e
		}
	}
	return err
}

// keyOf returns the configuration key that sets a field of cluster.LocalOptions, or "" if
// there is none. Key names are returned unchanged.
func (s *Settings) keyOf(n field.Name) string {
	name := string(n)
	if name == "" || strings.ToLower(name[:1]) == name[:1] {
		return name
	}

	for _, part := range []string{"Scheduler.Security.", "Worker.Security."} {
		if rest, ok := strings.CutPrefix(name, part); ok {
			name = "Security." + rest
		}
	}

	switch name { // options derived from several keys
	case "Scheduler.Listen":
		isTCP := strings.TrimSuffix(s.Options.Protocol, "://") == "tcp" // which Python's clusters always set
		if isTCP && !s.Options.Security.RequireEncryption {             // nothing else can be wrong with that protocol
			return s.firstSetKey("cluster.scheduler-port", "cluster.host")
		}
		return s.firstSetKey("protocol", "cluster.host", "cluster.scheduler-port",
			"distributed.comm.default-scheme", "distributed.comm.require-encryption")
	case "Host":
		if s.hostIsIP {
			return "cluster.ip"
		}
	case "Security":
		return "security"
	case "WorkerClass":
		return s.firstSetKey("worker-class", "cluster.processes")
	case "Scheduler.TaskStreamLength":
		return s.firstSetKey("distributed.scheduler.dashboard.tasks.task-stream-length",
			"distributed.scheduler.dashboard.status.task-stream-length")
	case "Worker.LocalDirectory":
		return s.firstSetKey("cluster.local-directory", "temporary-directory")
	case "Security.RequireEncryption":
		return s.firstSetKey("distributed.comm.require-encryption", "security", "distributed.comm.tls")
	}

	if member, ok := strings.CutSuffix(name, "].Run"); ok && strings.HasPrefix(member, "Plugins.") {
		return s.keyOf(field.Name(member+"]")) + ".run"
	}

	groupKeys := map[string]string{
		"Pools[":             "pools.",
		"Plugins.Classes[":   "plugins.worker.",
		"Plugins.Protocols[": "plugins.comm.",
		"Plugins.Managers[":  "plugins.cluster.",
		"Plugins.Admission[": "plugins.admission.",
	}
	for group, key := range groupKeys {
		member, ok := strings.CutPrefix(name, group)
		if !ok {
			continue
		}

		if plugin, below, isConfig := strings.Cut(member, "].Config"); isConfig { // the plugin defines these fields
			return s.configKey(key+plugin, below)
		}
		if owner, ok := strings.CutSuffix(member, "]"); ok {
			if s.hasTopLevelConfig(key + owner) {
				return "worker-class"
			}
			return key + owner
		}
	}

	options, path := s.optionsOf(name)
	if path == "" {
		return ""
	}
	return s.keyTree.NameOf(fieldPointer(reflect.ValueOf(options).Elem(), strings.Split(path, ".")))
}

// selectedClass returns the class whose settings key holds, if worker-class selects it, or else "".
func (s *Settings) selectedClass(key string) string {
	name, isClass := strings.CutPrefix(key, "plugins.worker.")
	if isClass && slices.Contains(plugins.SplitClasses(cluster.WorkerClass(s.Options.WorkerClass)), name) {
		return name
	}
	return ""
}

// hasTopLevelConfig reports whether the class under key has no settings but worker-config.
func (s *Settings) hasTopLevelConfig(key string) bool {
	name := s.selectedClass(key)
	return name != "" && s.classes[name] == nil
}

// configKey returns the key that sets a field in the configuration of the plugin or pool
// under owner. below is the field's path with a leading dot, or "".
func (s *Settings) configKey(owner, below string) string {
	configs := []string{owner + ".config"}
	secrets := []string{owner + ".secrets"}
	hasTopLevel := len(s.selected.Config)+len(s.selected.secrets) > 0
	if name := s.selectedClass(owner); name != "" && (hasTopLevel || strings.ContainsAny(name, ".:")) {
		entry := ""
		if strings.Contains(s.Options.WorkerClass, ",") {
			entry = "." + name
		}
		configs = append([]string{"worker-config" + entry}, configs...)
		secrets = append(secrets, "worker-secrets"+entry)
	}

	// Look for the field itself, then for each mapping or list that contains it.
	for path := below; path != ""; path = path[:max(0, strings.LastIndexAny(path, ".["))] {
		for _, key := range slices.Concat(configs[:1], secrets, configs[1:]) {
			if s.loaded.IsSet(key + path) {
				return key + below
			}
		}
	}
	return s.firstSetKey(configs...) + below
}

// firstSetKey returns the first key that the user set, or keys[0] if none is set.
func (s *Settings) firstSetKey(keys ...string) string {
	for _, k := range keys {
		if s.loaded.IsSet(k) {
			return k
		}
	}
	return keys[0]
}

// optionsOf returns the struct that holds the named field and the field's path within it.
// Each pool and plugin has its own struct, as in Pools[gpu].Threads.
func (s *Settings) optionsOf(name string) (options any, path string) {
	group, rest, hasName := strings.Cut(name, "[")
	if !hasName {
		if path, ok := strings.CutPrefix(name, "Adapt."); ok {
			return &s.adapt.options, path
		}
		if path, ok := strings.CutPrefix(name, "Security."); ok {
			return &s.Security, path
		}
		return &s.Options, name
	}

	member, path, _ := strings.Cut(rest, "].")
	switch group {
	case "Pools":
		if p := s.pools[member]; p != nil {
			if below, ok := strings.CutPrefix(path, "Adapt."); ok {
				return &p.adapt.options, below
			}
			return &p.PoolOptions, path
		}
	case "Plugins.Classes":
		if c := s.classes[member]; c != nil {
			return &c.ClassSettings, path
		}
	case "Plugins.Protocols":
		if c := s.protocols[member]; c != nil {
			return &c.ClassSettings, path
		}
	case "Plugins.Admission":
		if c := s.admission[member]; c != nil {
			return &c.ClassSettings, path
		}
	case "Plugins.Managers":
		if c := s.managers[member]; c != nil {
			return &c.ClassSettings, path
		}
	}

	return nil, ""
}

// fieldPointer returns the address of a struct field, or nil if there is no such field.
func fieldPointer(v reflect.Value, path []string) any {
	for _, name := range path {
		if v.Kind() == reflect.Pointer {
			v = v.Elem()
		}

		if v.Kind() != reflect.Struct {
			return nil
		}

		v = v.FieldByName(name)
		if !v.IsValid() {
			return nil
		}
	}
	return v.Addr().Interface()
}

package kubernetes

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gdask/gdask/sdk"
)

// config is the schema of plugins.cluster.kubernetes.config.
type config struct {
	jobSettings

	Pools     map[string]jobSettings `json:"pools" doc:"per-pool settings, keyed by pool name; unset fields inherit the top-level values, and pod is merged over the top-level pod"`
	Namespace string                 `json:"namespace" doc:"namespace for worker pods; defaults to the kubectl context's namespace or, inside a cluster, the namespace of this program's pod"`
	Context   string                 `json:"context" doc:"kubectl context, which selects the cluster and user; defaults to the current context"`
}

// jobSettings holds a pool's pod settings that gdask cannot derive from the worker options.
type jobSettings struct {
	Image      string         `json:"image" doc:"container image that contains gdask or this program, such as registry.example.org/gdask:1.0; required"`
	Executable string         `json:"executable" doc:"path in the image to gdask, this program, or a script that ends with exec gdask \"$@\"; defaults to gdask on PATH"`
	Pod        map[string]any `json:"pod" doc:"partial pod manifest (metadata and spec) merged over the generated one, for example to set nodeSelector, tolerations or volumes; the gdask container is named worker"`
}

const defaultExecutable = "gdask"

// reserved lists the pod fields that gdask needs to track its workers, each with a hint
// for the user.
var reserved = map[string]map[string]string{
	"metadata": {
		"name":         "gdask identifies its pods by name",
		"generateName": "gdask identifies its pods by name",
		"namespace":    "use the manager's namespace option instead",
	},
	"spec": {
		"restartPolicy":         "gdask replaces workers that exit",
		"activeDeadlineSeconds": "use the pool's time-limit instead",
	},
}

func (c *config) check() error {
	errs := []error{c.jobSettings.check()}
	for _, name := range slices.Sorted(maps.Keys(c.Pools)) {
		s := c.Pools[name]
		if err := s.check(); err != nil {
			errs = append(errs, sdk.FieldErrorf("pools."+name, "%w", err))
		}
	}

	if c.Image == "" && len(c.Pools) == 0 {
		errs = append(errs, sdk.FieldErrorf("image",
			"required; specify a container image that contains gdask or this program"))
	}
	return errors.Join(errs...)
}

// check validates the settings. The API server validates the rest of the pod.
func (s *jobSettings) check() error {
	var errs []error
	for _, part := range slices.Sorted(maps.Keys(s.Pod)) {
		fields, isObject := s.Pod[part].(map[string]any)
		hints, known := reserved[part]
		if !known || !isObject {
			errs = append(errs, sdk.FieldErrorf("pod."+part,
				"invalid pod field; only metadata and spec are allowed, and both must be mappings, as in a manifest"))
			continue
		}

		for _, name := range slices.Sorted(maps.Keys(hints)) {
			if _, ok := fields[name]; ok {
				errs = append(errs, sdk.FieldErrorf("pod."+part+"."+name,
					"reserved by gdask; remove it: %s", hints[name]))
			}
		}
	}

	metadata, _ := s.Pod["metadata"].(map[string]any)
	labels, _ := metadata["labels"].(map[string]any)
	for _, name := range []string{managedByLabel, poolLabel, jobLabel} {
		if _, ok := labels[name]; ok {
			errs = append(errs, sdk.FieldErrorf("pod.metadata.labels",
				"label %s is reserved by gdask to identify its pods; remove it", name))
		}
	}

	spec, _ := s.Pod["spec"].(map[string]any)
	containers, _ := spec["containers"].([]any)
	isUnnamed := func(c any) bool { return c.(map[string]any)["name"] == nil }
	if allObjects(containers) && slices.ContainsFunc(containers, isUnnamed) {
		errs = append(errs, sdk.FieldErrorf("pod.spec.containers",
			"every container must have a name; the gdask container is named %s", container))
	}

	return errors.Join(errs...)
}

// settingsOf returns the pod settings for a pool.
func (c *config) settingsOf(pool string) (jobSettings, error) {
	s := c.jobSettings
	override := c.Pools[pool]
	if override.Image != "" {
		s.Image = override.Image
	}
	if override.Executable != "" {
		s.Executable = override.Executable
	}
	if override.Pod != nil {
		s.Pod = merge(s.Pod, override.Pod)
	}
	if s.Executable == "" {
		s.Executable = defaultExecutable
	}

	if s.Image == "" {
		return s, fmt.Errorf("pool %q has no image; set image or pools.%[1]s.image in plugins.cluster.kubernetes.config", pool)
	}
	return s, nil
}

// merge returns base with the fields of overlay merged in. Lists of objects are
// concatenated, and entries with the same name are merged. Other values are replaced, and
// null deletes a field.
func merge(base, overlay map[string]any) map[string]any {
	merged := maps.Clone(base)
	if merged == nil {
		merged = map[string]any{}
	}

	for name, value := range overlay {
		switch value := value.(type) {
		case nil:
			delete(merged, name)
			continue
		case map[string]any:
			if old, ok := merged[name].(map[string]any); ok {
				merged[name] = merge(old, value)
				continue
			}
		case []any:
			if old, ok := merged[name].([]any); ok && allObjects(old) && allObjects(value) {
				merged[name] = mergeLists(old, value)
				continue
			}
		}

		merged[name] = value
	}

	return merged
}

func mergeLists(base, overlay []any) []any {
	merged := slices.Clone(base)
	for _, item := range overlay {
		object, _ := item.(map[string]any)
		key := "name"
		if object["mountPath"] != nil { // a volume can be mounted at several paths
			key = "mountPath"
		}

		i := slices.IndexFunc(merged, func(old any) bool {
			o, _ := old.(map[string]any)
			return object[key] != nil && o[key] == object[key]
		})
		if i < 0 {
			merged = append(merged, item)
			continue
		}

		old, _ := merged[i].(map[string]any)
		merged[i] = merge(old, object)
	}

	return merged
}

func allObjects(list []any) bool {
	return !slices.ContainsFunc(list, func(item any) bool {
		_, ok := item.(map[string]any)
		return !ok
	})
}

package settings

import (
	"reflect"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/config"
)

// nested returns YAML that sets a dotted key.
func nested(key, value string) string {
	return "{" + strings.ReplaceAll(key, ".", ": {") + ": " + value + strings.Repeat("}", strings.Count(key, ".")+1)
}

// keyVariables returns the values that files with the given contents give the keys' variables, and whether they set key.
func keyVariables(t *testing.T, key string, files ...string) (s *Settings, isSet bool, err error) {
	t.Helper()
	sources := config.Sources{Contents: map[string][]byte{}}
	for i, text := range files {
		name := strings.Repeat("a", i+1) + ".yaml"
		sources.Files = append(sources.Files, name)
		sources.Contents[name] = []byte(text)
	}

	s = newSettings()
	loaded, err := config.Load(s.keys(), sources)
	return s, loaded.IsSet(key), err
}

func TestNull_SelectsDefaultOfEveryKey(t *testing.T) {
	disabled := map[string]string{
		"cluster.memory-limit":      "0",
		"pools.NAME.memory-limit":   "0",
		"cluster.dashboard-address": "'none'",
	}
	candidates := []string{
		"7", "0.25", "true", "false", "{A: 1}", "1GiB", "other", "127.0.0.1:7", "[]", "process", "managed", "debug", "json",
		"sh", "code", "wait", "1.2", "http://localhost:7", "run_function", "distributed.http.scheduler.api", "own", "accept",
		"[run]", "off", "never", "nobody", "sha256:" + strings.Repeat("a", 64),
	}

	for _, d := range newSettings().keys().Describe() {
		key := strings.ReplaceAll(d.Name, "NAME", "some")
		clean := "{}"
		if value, ok := disabled[d.Name]; ok {
			clean = nested(key, value)
		} else if section, _, isNamed := strings.Cut(d.Name, "NAME"); isNamed {
			clean = nested(section+"some", "{}")
		}

		want, wantSet, err := keyVariables(t, key, clean)
		if err != nil {
			t.Fatal(err)
		}

		// The lower file gives the key another value than null does.
		lower := ""
		for _, value := range candidates {
			if s, _, err := keyVariables(t, key, nested(key, value)); err == nil && !reflect.DeepEqual(s, want) {
				lower = nested(key, value)
				break
			}
		}
		if lower == "" {
			t.Errorf("%s: no candidate changes it; add one", key)
		}

		null := nested(key, "null")
		for _, files := range [][]string{{null}, {lower, null}} {
			got, isSet, err := keyVariables(t, key, files...)
			if err != nil || isSet != wantSet || !reflect.DeepEqual(got, want) {
				t.Errorf("%q differs from %q: is set: %v, error: %v", files, clean, isSet, err)
			}
		}
	}
}

func TestNull_KeepsItsMeaningInDask(t *testing.T) {
	const text = "distributed: {worker: {memory: {terminate: null}}, scheduler: {worker-ttl: null}}"
	file := write(t, "c.yaml", text)
	variables := func(prefix string) []string {
		return []string{
			prefix + "_DISTRIBUTED__WORKER__MEMORY__TERMINATE=None",
			prefix + "_DISTRIBUTED__SCHEDULER__WORKER_TTL=None",
		}
	}

	for name, c := range map[string]struct {
		sources config.Sources
		isOff   bool
	}{
		"Dask's file":                   {config.Sources{DaskDirs: []string{file}}, true},
		"Dask's variables":              {config.Sources{Env: variables("DASK")}, true},
		"gdask's file over Dask's":      {config.Sources{DaskDirs: []string{file}, Files: []string{file}}, false},
		"gdask's variables over Dask's": {config.Sources{DaskDirs: []string{file}, Env: variables("GDASK")}, false},
	} {
		s, err := Load(c.sources)
		if err != nil {
			t.Fatal(err)
		}

		terminate := s.Options.Worker.Memory.Terminate
		ttl := s.Options.Scheduler.State.WorkerTTL
		if (terminate == 0) != c.isOff || (ttl == 0) != c.isOff {
			t.Errorf("%s: terminate is %v, and worker-ttl is %v", name, terminate, ttl)
		}
	}
}

func TestNull_PoolInheritsAgain(t *testing.T) {
	s, err := Load(config.Sources{Files: []string{
		write(t, "a.yaml", "cluster: {threads-per-worker: 3}\npools: {a: {threads-per-worker: 5, adapt: 1:4}}"),
		write(t, "b.yaml", "pools: {a: {threads-per-worker: null, adapt: null}}"),
	}})
	if err != nil {
		t.Fatal(err)
	}
	if pools := s.Options.Pools; len(pools) != 1 || pools[0].Threads != 3 || pools[0].Adapt != nil {
		t.Errorf("pools: %+v", pools)
	}
}

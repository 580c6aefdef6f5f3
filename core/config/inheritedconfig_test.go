package config_test

import (
	"encoding/base64"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/config"
)

// TestInheritedConfig_FromDask uses the format of dask.config.serialize.
func TestInheritedConfig_FromDask(t *testing.T) {
	inherited := func(text string) string {
		return "DASK_INTERNAL_INHERIT_CONFIG=" + base64.URLEncoding.EncodeToString([]byte(text))
	}

	const own = `{"array": {"chunk-size": "1MiB"}, "distributed": {"scheduler": {"idle_timeout": "5 minutes"}}}`
	tests := map[string]struct {
		environ []string
		want    time.Duration
		unused  string
	}{
		"alone":                   {[]string{inherited(own)}, 5 * time.Minute, ""},
		"below Dask's variables":  {[]string{inherited(own), "DASK_DISTRIBUTED__SCHEDULER__IDLE_TIMEOUT=7s"}, 7 * time.Second, ""},
		"below gdask's variables": {[]string{inherited(own), "GDASK_DISTRIBUTED__SCHEDULER__IDLE_TIMEOUT=8s"}, 8 * time.Second, ""},
		"with a wrong value": {[]string{inherited(`{"distributed": {"scheduler": {"idle-timeout": "long"}}}`)}, 0,
			"dask.config: distributed.scheduler.idle-timeout"},
		"not as Dask writes it": {[]string{"DASK_INTERNAL_INHERIT_CONFIG=%"}, 0, "DASK_INTERNAL_INHERIT_CONFIG: not a valid serialized Dask configuration"},
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			var timeout time.Duration
			keys := new(config.Keys)
			keys.Duration("distributed.scheduler.idle-timeout", "", &timeout)

			l, err := config.Load(keys, config.Sources{Env: tt.environ})
			if err != nil || timeout != tt.want {
				t.Errorf("the timeout is %v (%v), want %v", timeout, err, tt.want)
			}

			unused := ""
			if l.Unused() != nil {
				unused = l.Unused().Error()
			}
			if !strings.Contains(unused, tt.unused) || (tt.unused == "" && unused != "") {
				t.Errorf("ignored: %q, want %q", unused, tt.unused)
			}
		})
	}
}

// TestInheritedConfig_NullOverrides also covers null in Dask's files.
func TestInheritedConfig_NullOverrides(t *testing.T) {
	file := t.TempDir() + "/dask.yaml"
	const text = "{temporary-directory: /site, distributed: {environ: {A: null, D: file}, resources: {GPU: 1, TPU: 2}, blocked: [run, nothing]}}"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	const program = `{"temporary_directory": null, "distributed": {"environ": {"B": null, "D": null}, "resources": {"GPU": null}}}`
	var (
		directory string
		blocked   []string
		resources map[string]float64
		environ   = map[string]string{"A": "1", "B": "1", "C": "1"}
	)

	keys := new(config.Keys)
	keys.Text("temporary-directory", "", &directory)
	config.Map(keys, "distributed.environ", "", config.Text, &environ).NullRemoves()
	config.Map(keys, "distributed.resources", "", config.Number, &resources)

	keys.List("distributed.blocked", "", &blocked).SeparateItems().Check(func(v any) string {
		if slices.Contains(v.([]string), "nothing") {
			return "cannot block nothing"
		}
		return ""
	})

	l, err := config.Load(keys, config.Sources{
		DaskDirs: []string{file},
		Env:      []string{"DASK_INTERNAL_INHERIT_CONFIG=" + base64.URLEncoding.EncodeToString([]byte(program))},
	})
	if got, want := fmt.Sprintf("%q %v %v %v", directory, environ, resources, blocked), `"" map[C:1] map[TPU:2] [run]`; err != nil || got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
	if got := fmt.Sprint(l.Unused()); !strings.HasSuffix(got, "cannot block nothing") || strings.Contains(got, "\n") {
		t.Errorf("ignored: %s", got)
	}
}

//go:build unix

package plugins

import (
	"bytes"
	"encoding/gob"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/gdask/gdask/plugins/internal/fakeclass"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/worker"
)

// reportingWorker is a worker that records how each of its processes was started.
type reportingWorker struct {
	worker.Handle
	directory string
}

func (f *fixture) startReporting(t *testing.T, class string, o worker.StartOptions) reportingWorker {
	t.Helper()

	o.Name = fakeclass.ReportsStart
	o.LocalDirectory = t.TempDir()
	w, err := f.StartWorker(t.Context(), class, false, o)
	if err != nil {
		t.Fatal(err)
	}
	return reportingWorker{w, o.LocalDirectory}
}

func (w reportingWorker) reported(t *testing.T) (s fakeclass.Start) {
	t.Helper()

	b, err := os.ReadFile(filepath.Join(w.directory, strconv.Itoa(w.Pid())))
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(b)).Decode(&s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEnvironment_SameForAllClasses(t *testing.T) {
	f := newFixture(t, func(s *Settings, c *ClassSettings) {
		s.Environ = append(s.Environ,
			"AWS_PROFILE=mine", "OMP_NUM_THREADS=8", "LATIN=caf\xe9", "EMPTY=", "MY_A=a", "FORCED=shell",
			"PYTHONHASHSEED=0", "GDASK_TOKEN=secret", "GDASK_JOB_OPTIONS=secret")
		s.Nanny.Env = map[string]string{"FORCED": "nanny"}
		s.Nanny.Environ = map[string]string{"AWS_PROFILE2": "default", "EMPTY": "default"}
		c.Env = map[string]string{"FORCED": "class"}
		c.EnvPassthrough = []string{"MY*"}
	})

	ofTasks := func(s fakeclass.Start) map[string]string { // as the worker computes it
		return withEntries(nil, process.FullEnvironment(process.WithDefaults(s.Own, s.ForTasks), nil))
	}

	plugin := f.startReporting(t, "mycustom", options("")).reported(t)
	got := ofTasks(plugin)
	builtin := ofTasks(f.startReporting(t, worker.Subprocess, options("")).reported(t))
	for _, name := range slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(builtin))) {
		if got[name] != builtin[name] {
			t.Errorf("%s differs between the plugin and the built-in class", name)
		}
	}

	for name, want := range map[string]string{
		"AWS_PROFILE":     "mine",
		"OMP_NUM_THREADS": "8",
		"LATIN":           "caf\xe9",
		"EMPTY":           "",
		"FORCED":          "nanny",
		"AWS_PROFILE2":    "default",
		"PYTHONHASHSEED":  "6640",
	} {
		if value, ok := got[name]; !ok || value != want {
			t.Errorf("%s is %q, want %q", name, value, want)
		}
	}

	own := environment(plugin.Own)
	if own.get("AWS_PROFILE") != "" || own.get("LATIN") != "" || own.get("MY_A") != "a" {
		t.Errorf("the plugin has AWS_PROFILE=%q, LATIN=%q and MY_A=%q", own.get("AWS_PROFILE"), own.get("LATIN"), own.get("MY_A"))
	}

	for _, name := range []string{"GDASK_TOKEN", "GDASK_JOB_OPTIONS"} {
		if own.get(name) != "" || plugin.ForTasks[name] != "" {
			t.Errorf("the plugin got %s", name)
		}
	}
}

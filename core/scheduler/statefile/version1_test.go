package statefile

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

// install puts the sample state file, in which every field is set, into a new state directory.
func install(t *testing.T, change func([]byte) []byte) string {
	t.Helper()

	b, err := os.ReadFile("testdata/version1.state")
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "schedulers", "text.state")
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(path, change(b), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// unset returns the paths of the zero values in v.
func unset(at string, v reflect.Value) (paths []string) {
	switch {
	case v.IsZero():
		return []string{at}
	case v.Kind() == reflect.Slice:
		return unset(at, v.Index(0))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				paths = append(paths, unset(at+"."+f.Name, v.Field(i))...)
			}
		}
	}
	return paths
}

func TestVersion1_MatchesSample(t *testing.T) {
	path := install(t, bytes.Clone)
	s, _, err := read(path)
	if err != nil {
		t.Fatal(err)
	}

	missing := append(unset("state", reflect.ValueOf(*s)), unset("task", reflect.ValueOf(s.tasks))...)

	// These fields were added after the sample was written.
	newer := []string{
		"state.Loop.Tasks.Failures.Deaths.WorkerDeath.UsedBytes",
		"state.Loop.Tasks.Failures.Deaths.WorkerDeath.Inferred",
		"state.Loop.Clients.Resumes",
		"state.Loop.Clients.Received",
	}
	if !slices.Equal(missing, newer) {
		t.Errorf("these fields were not read: %v", missing)
	}
}

func TestConvert_OnlyOnce(t *testing.T) {
	path := install(t, bytes.Clone)
	var s record.State
	old, err := ReadOld(&s, path+".missing", path)
	if err != nil {
		t.Fatal(err)
	}
	s.Apply(old.Records...)

	tasks := s.Tasks()
	if len(tasks) != 1 || tasks[0].Amendment.Failure.ExceptionText != "text" || tasks[0].Amendment.ActorHome != "text" {
		t.Errorf("tasks = %+v", tasks)
	}

	for name, n := range map[string]int{
		"clients":               len(record.Clients.All(&s)),
		"workers":               len(record.Workers.All(&s)),
		"platforms":             len(record.Platforms.All(&s)),
		"datasets":              len(record.Datasets.All(&s)),
		"metadata":              len(record.Metadata.All(&s)),
		"programs":              len(record.Programs.All(&s)),
		"Go worker plugins":     len(record.GoWorkerPlugins.All(&s)),
		"Python worker plugins": len(record.PythonWorkerPlugins.All(&s)),
		"Go nanny plugins":      len(record.GoNannyPlugins.All(&s)),
		"Python nanny plugins":  len(record.PythonNannyPlugins.All(&s)),
		"scheduler plugins":     len(record.SchedulerPlugins.All(&s)),
	} {
		if n != 1 {
			t.Errorf("%d %s, want 1", n, name)
		}
	}

	if again, err := ReadOld(&s, path); err != nil || len(again.Records) > 0 {
		t.Errorf("second conversion = %+v, %v", again, err)
	}
}

func TestConvert_KeepsOrderAndDependencies(t *testing.T) {
	s := savedState{tasks: make([]savedTask, 2)}
	s.tasks[0].Definition.Key = "a"
	s.tasks[0].PureData = true

	b := &s.tasks[1]
	b.Definition.Key = "b"
	b.Definition.Dependencies = []wire.Key{"a"}
	b.Priority = [3]float64{-5, 2, 7}
	b.Clients = []string{"c"}
	var journal record.State
	journal.Apply(s.records()...)

	tasks := journal.Tasks()
	if len(tasks) != 2 || tasks[0].Definition != nil {
		t.Fatalf("tasks = %+v", tasks)
	}
	if d := tasks[1].Definition; d.Priority != 5 || d.Order != 7 || tasks[1].Graph.Generation != 2 || tasks[1].Amendment != nil {
		t.Errorf("task = %+v, definition %+v", tasks[1], d)
	}
}

func TestConvert_LeavesRejectedFile(t *testing.T) {
	for want, change := range map[string]func([]byte) []byte{
		"newer release": func(b []byte) []byte { return bytes.Replace(b, []byte("state 1\n"), []byte("state 2\n"), 1) },
		"corrupt":       func(b []byte) []byte { return bytes.Replace(b, []byte("text"), []byte("test"), 1) },
		"truncated":     func(b []byte) []byte { return b[:len(b)/2] },
	} {
		path := install(t, change)
		before, _ := os.ReadFile(path)
		_, err := ReadOld(&record.State{}, path)
		if after, _ := os.ReadFile(path); err == nil || !strings.Contains(err.Error(), want) || !bytes.Equal(before, after) {
			t.Errorf("%s: error %v; file has %d of %d bytes", want, err, len(after), len(before))
		}
	}
}

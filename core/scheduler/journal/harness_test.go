package journal

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/journal/memoryfs"
	"github.com/gdask/gdask/core/scheduler/journal/record"
	"github.com/gdask/gdask/sdk/wire"
)

func tryOpen(t testing.TB, m *memoryfs.FS) (*Journal, Recovered, error) {
	t.Helper()
	return OpenFS(t.Context(), m, Options{Directory: "memory", Log: hclog.NewNullLogger()})
}

// start opens and begins a journal.
func start(t testing.TB, m *memoryfs.FS) *Journal {
	t.Helper()
	j, _, err := tryOpen(t, m)
	must(t, err)
	j.Begin()
	return j
}

func recovered(t testing.TB, files map[string][]byte) Recovered {
	t.Helper()
	_, r, err := tryOpen(t, memoryfs.New(files))
	must(t, err)
	return r
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// save appends a group and waits for its acknowledgment.
func save(j *Journal, records ...record.Record) {
	done := make(chan struct{})
	j.Append(records)
	j.AfterSync(true, func() { close(done) })
	<-done
}

// step returns group number i of a series. Each adds a task and a table entry.
func step(i int) []record.Record {
	k := wire.IntKey(int64(i))
	return []record.Record{
		&record.Graph{Client: "c", Tasks: []wire.TaskDef{{Key: k, RunSpec: wire.StringOpaque("spec")}}},
		&record.Want{Client: "c", Keys: []wire.Key{k}},
		record.Platforms.Put(fmt.Sprint(i), nil),
	}
}

// steps returns how many groups of the series r has, and fails unless they are the first ones, and whole.
func steps(t testing.TB, r Recovered) int {
	t.Helper()

	tasks := r.State.Tasks()
	entries := record.Platforms.All(r.State)
	if len(tasks) != len(entries) {
		t.Fatalf("%d tasks, but %d entries", len(tasks), len(entries))
	}

	for i, task := range tasks {
		if task.Key != wire.IntKey(int64(i)) || task.Definition.RunSpec.Text() != "spec" || entries[i].Key != fmt.Sprint(i) {
			t.Fatalf("step %d is %v, %v", i, task, entries[i])
		}
	}
	return len(tasks)
}

// only returns the name of the one file of a kind.
func only(t testing.TB, files map[string][]byte, kind string) string {
	t.Helper()

	names := slices.DeleteFunc(slices.Collect(maps.Keys(files)), func(name string) bool {
		return !strings.HasSuffix(name, "."+kind)
	})
	if len(names) != 1 {
		t.Fatalf("files of kind %s: %v", kind, names)
	}
	return names[0]
}

// edited returns files with other data in one of them.
func edited(files map[string][]byte, name string, data []byte) map[string][]byte {
	files = maps.Clone(files)
	files[name] = data
	return files
}

package store

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/sdk/wire"
)

var writeSample = flag.Bool("write-sample", false, "write testdata/v2")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fill stores a batch whose first task succeeded, whose second failed, and whose third is queued.
func fill(t *testing.T, directory string, beforeOutput func()) *Store {
	t.Helper()

	s, m, err := Open(t.Context(), directory, hclog.NewNullLogger())
	check(t, err)

	r := &batch.SubmitRequest{
		ID:          "id",
		Name:        "scans",
		Runtime:     "command",
		Spec:        []byte{0x80},
		Environment: []byte("A=1\x00"),
		Options:     batch.Options{Threads: 2},
		Items:       batch.Items{Columns: 1, Rows: []byte("a\x00b \xff\x00c\x00")},
	}

	items, err := batch.ListItems(r.Items)
	check(t, err)

	_, err = m.Submit(time.Now(), r, items)
	check(t, err)

	m.Report(time.Now(), "w", &wire.Outcome{
		Task:   wire.BatchTask{Batch: 1, ID: "id", Index: 1},
		Stdout: wire.CapturedOutput{Data: []byte("out"), Size: 3},
	})

	m.Report(time.Now(), "w", &wire.Outcome{
		Task:     wire.BatchTask{Batch: 1, ID: "id", Index: 2},
		Status:   "exit code 3",
		ExitCode: 3,
		Stderr:   wire.CapturedOutput{Data: []byte("err"), Size: 9},
	})

	beforeOutput()
	s.Save(m.Drain(), false, nil)
	check(t, s.Close(t.Context()))
	return s
}

func read(t *testing.T, directory string) []batch.Task {
	t.Helper()

	c, err := Offline(t.Context(), directory)
	check(t, err)

	page, err := c.Tasks(t.Context(), batch.TasksRequest{Batch: "scans", Output: true})
	check(t, err)
	return page.Tasks
}

func wantSample(t *testing.T, directory string) {
	t.Helper()

	tasks := read(t, directory)
	if len(tasks) != 3 || string(tasks[0].Stdout.Data) != "out" || tasks[0].State != batch.Done ||
		tasks[2].State != batch.Queued {
		t.Fatalf("got %+v", tasks)
	}
	if f := tasks[1]; f.State != batch.Failed || f.ExitCode != 3 || string(f.Stderr.Data) != "err" ||
		f.Stderr.Size != 9 || f.Fields[0] != "b \xff" {
		t.Errorf("got %+v", f)
	}
}

func TestStore_ReadsWithoutScheduler(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	fill(t, directory, func() {})
	if *writeSample {
		check(t, os.CopyFS("testdata/v2", os.DirFS(directory)))
	}
	wantSample(t, directory)
	wantSample(t, directory) // reading changes nothing

	for _, name := range []string{".", "1.output"} {
		if info, err := os.Stat(filepath.Join(directory, name)); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is not private: %v, %v", name, info, err)
		}
	}
}

func TestStore_ReadsVersion2(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	check(t, os.CopyFS(directory, os.DirFS("testdata/v2")))
	wantSample(t, directory)
}

func TestStore_ReadsVersion1(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	check(t, os.CopyFS(directory, os.DirFS("testdata/v1")))
	wantSample(t, directory)
}

func TestStore_CorruptOutput(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	path := fill(t, directory, func() {}).outputPath(1)
	whole, err := os.ReadFile(path)
	check(t, err)

	for i := range whole {
		changed := []byte(string(whole))
		changed[i] ^= 1
		for _, damaged := range [][]byte{changed, whole[:i]} {
			check(t, os.WriteFile(path, damaged, 0o600))
			if tasks := read(t, directory); !strings.Contains(tasks[0].OutputLost+tasks[1].OutputLost, "damaged") {
				t.Fatalf("byte %d: got %+v", i, tasks)
			}
		}
	}
}

func TestStore_SavesOutcomesIfOutputFails(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	fill(t, directory, func() { check(t, os.Mkdir(filepath.Join(directory, "1.output"), 0o700)) })
	if tasks := read(t, directory); tasks[0].State != batch.Failed || tasks[0].Status != batch.OutputLost {
		t.Errorf("got %+v", tasks)
	}
}

func TestStore_RemovesOnlyOldDirectories(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	fill(t, directory, func() {})
	check(t, RemoveIfExpired(directory))

	if !Exists(directory) {
		t.Fatal("a new directory was removed")
	}

	files, err := filepath.Glob(filepath.Join(journalIn(directory), "*"))
	check(t, err)

	for _, f := range files {
		check(t, os.Chtimes(f, time.Time{}, time.Now().Add(-batch.MaxAge-time.Hour)))
	}

	check(t, RemoveIfExpired(directory))
	if Exists(directory) {
		t.Error("an old directory was kept")
	}
}

func TestStore_ReportsSlowWrite(t *testing.T) {
	s := &Store{directory: "home", busySince: time.Now().Add(-2 * slowWrite)}
	if got := s.Problem(); !strings.Contains(got, "a write to home has not finished") {
		t.Errorf("got %q", got)
	}
}

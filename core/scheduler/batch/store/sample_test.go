package store

import (
	"archive/zip"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gdask/gdask/core/scheduler/batch"
	"github.com/gdask/gdask/core/scheduler/journal/record"
)

// openExtendedSample reads batches that use what version 2 added. They were written by the first
// release of that version, and must never be regenerated. The archive keeps their long files small.
func openExtendedSample(t *testing.T) batch.Client {
	t.Helper()

	archive, err := zip.OpenReader("testdata/v2-extended.zip")
	check(t, err)
	defer archive.Close()

	directory := filepath.Join(t.TempDir(), "batches")
	check(t, os.CopyFS(directory, archive))

	c, err := Offline(t.Context(), directory)
	check(t, err)
	return c
}

// wantTasks checks the item, state, attempts, status and output of all tasks of a batch, and returns them.
func wantTasks(t *testing.T, c batch.Client, name string, want ...string) []batch.Task {
	t.Helper()

	page, err := c.Tasks(t.Context(), batch.TasksRequest{Batch: name, Output: true})
	check(t, err)

	var got []string
	for _, task := range page.Tasks {
		got = append(got, fmt.Sprintf("%.10s %s %d %q %.10q", task.Fields[0], task.State, task.Attempts, task.Status, task.Stdout.Data))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got  %q\nwant %q", got, want)
	}
	return page.Tasks
}

// The batch was extended from two items to five, and retried with another command. Then the
// output of one task was lost, and another was cancelled.
func TestVersion2_ChangedBatch(t *testing.T) {
	c := openExtendedSample(t)
	tasks := wantTasks(t, c, "changed",
		`a done 1 "" "first"`,
		`b done 2 "" "corrected"`,
		`c failed 1 "output lost" "lost"`,
		`d cancelled 0 "" ""`,
		`e queued 0 "" ""`)

	if got := tasks[0]; got.Host != "node7" || got.Job != "12" || got.PeakMemory != 64<<20 ||
		!strings.Contains(got.Warning, "unreachable worker") {
		t.Errorf("got %+v", got)
	}

	all, err := c.List(t.Context(), batch.ListRequest{Batches: []string{"changed"}})
	check(t, err)
	if got := all[0]; got.Command != "convert --fixed {file}" || got.Directory != "/tmp/sample" || got.TaskDirectory != "out/{#}" {
		t.Errorf("got %+v", got)
	}
}

// Both tasks had succeeded before the batch was started over.
func TestVersion2_RerunBatch(t *testing.T) {
	wantTasks(t, openExtendedSample(t), "rerun", `a done 1 "" "again"`, `b queued 0 "" ""`)
}

// sampleRequest returns the request of the batch "changed", so it must not change.
func sampleRequest() record.BatchRequest {
	return record.BatchRequest{
		Group:       "batches-0123456789ab",
		Description: "on slurm with 0 to 5 jobs",
		Manager:     "slurm",
		Files:       []string{"/tmp/sample/slurm.yaml"},
		Directory:   "/tmp/sample",
		Partition:   "gpu",
		Account:     "physics",
		WorkerClass: "audit",
		Jobs:        5,
		GPUs:        1,
		JobTime:     4 * time.Hour,
	}
}

func TestVersion2_Request(t *testing.T) {
	all, err := openExtendedSample(t).List(t.Context(), batch.ListRequest{Batches: []string{"changed"}})
	check(t, err)

	if got, want := all[0].Options.Request, sampleRequest(); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// sampleStream returns the long output of the batch "long", with a letter for each 512 KiB. It must not change.
func sampleStream(letters string) (stream []byte) {
	for _, letter := range []byte(letters) {
		stream = append(stream, bytes.Repeat([]byte{letter}, 512<<10)...)
	}
	return stream
}

func TestVersion2_LongOutput(t *testing.T) {
	c := openExtendedSample(t)
	page, err := c.Tasks(t.Context(), batch.TasksRequest{Batch: "long", From: 1, To: 1, Output: true})
	check(t, err)

	task := page.Tasks[0]
	if task.State != batch.Done {
		t.Fatalf("the task is %s: %s", task.State, task.Detail)
	}

	for stream, want := range [][]byte{sampleStream("abcd"), sampleStream("xyz")} {
		kept := task.Stdout
		if stream == 1 {
			kept = task.Stderr
		}

		start, end := kept.Data[:len(kept.Data)/2], kept.Data[len(kept.Data)/2:]
		got := slices.Clone(start)
		for int64(len(got)+len(end)) < kept.Size {
			request := batch.SpillRequest{Batch: "3", Index: 1, Stream: stream, Spill: task.Spill, Offset: int64(len(got))}
			chunk, err := c.ReadSpill(t.Context(), request)
			check(t, err)
			got = append(got, chunk...)
		}

		got = append(got, end...)
		if !bytes.Equal(got, want) {
			t.Errorf("stream %d has changed: got %d bytes, want %d", stream+1, len(got), len(want))
		}
	}
}

func TestVersion2_LongList(t *testing.T) {
	page, err := openExtendedSample(t).Tasks(t.Context(), batch.TasksRequest{Batch: "long"})
	check(t, err)
	if len(page.Tasks) != 20 {
		t.Fatalf("got %d tasks, want 20", len(page.Tasks))
	}

	for i, task := range page.Tasks {
		if want := fmt.Sprintf("%060000d", i+1); task.Fields[0] != want {
			t.Errorf("item %d has changed", i+1)
		}
	}
}

// The sample was written while the array's last element was running. It must never be regenerated.
func TestVersion3_SlurmJobs(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "batches")
	check(t, os.CopyFS(directory, os.DirFS("testdata/v3")))

	c, err := Offline(t.Context(), directory)
	check(t, err)

	tasks := wantTasks(t, c, "fit", `1 done 1 "" ""`, `2 failed 1 "exit code 7" ""`, `3 queued 0 "" ""`)
	if got := tasks[1]; got.Job != "57_2" || got.Files[0] != "/tmp/sample/fit-2.out" {
		t.Errorf("got %+v", got)
	}

	all, err := c.List(t.Context(), batch.ListRequest{})
	check(t, err)
	if got := all[0]; !got.HasOwnJobs || got.JobID != "57" || got.JobScript != "/tmp/sample/job.sh" || len(got.Scripts) != 1 {
		t.Errorf("got %+v", got)
	}
}

//go:build unix

package scheduler

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/statefile"
)

// savedSession leaves a dataset and a batch on disk. It returns the options of the next
// scheduler and the path of the journal.
func savedSession(t *testing.T, batchDirectory string) (Options, string) {
	t.Helper()
	useDisk(t)
	o := testOptions(t)
	o.BatchDirectory = batchDirectory

	s := startWithOptions(t, o)
	mustRequest(t, s, "publish_put", "name", "d", "keys", keysOf(), "data", 1)
	submitBatch(t, s, arrayOf("a", 1))
	o.Listen = []string{s.Address()}
	suspend(t, s)
	return o, s.journal.Status().Directory
}

func startWithOptions(t *testing.T, o Options) *Scheduler {
	t.Helper()
	return start(t, func(set *Options) { *set = o })
}

func wantAside(t *testing.T, path string, copies int) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(filepath.Dir(path), "aside-*", filepath.Base(path)))
	if err != nil || len(found) != copies {
		t.Fatalf("got %v, %v; want %d copies of %s", found, err, copies, path)
	}
	return found
}

func TestStartEmpty_KeepsEveryJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, path := savedSession(t, "")
		o.StartEmpty = true
		s := startWithOptions(t, o)
		wantResponse(t, s, []any{}, "publish_list")
		wantAside(t, batchDirectoryFor(path), 1)
		original := wantAside(t, path, 1)[0]

		mustRequest(t, s, "publish_put", "name", "second", "keys", keysOf(), "data", 1)
		suspend(t, s)
		s = startWithOptions(t, o)
		wantAside(t, path, 2)

		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(original, path); err != nil {
			t.Fatal(err)
		}
		o.StartEmpty = false
		wantResponse(t, startWithOptions(t, o), []any{"d"}, "publish_list")
	})
}

func TestStartEmpty_MovesDamagedState(t *testing.T) {
	for _, part := range []string{"journal", "batches", "state file"} {
		t.Run(part, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o, path := savedSession(t, t.TempDir())
				if part == "batches" {
					path = filepath.Join(o.BatchDirectory, "journal")
				}
				damaged := filepath.Join(path, "0000000009.snapshot")
				if part == "state file" {
					path = statefile.OldPath(filepath.Dir(path), o.Listen[0])
					damaged = path
				}
				output := filepath.Join(o.BatchDirectory, "1.output")
				for _, name := range []string{damaged, output} {
					if err := os.WriteFile(name, []byte("damaged"), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				wantMentions(t, newScheduler(t, o).Start(t.Context()), "--start-empty")

				o.StartEmpty = true
				wantResponse(t, startWithOptions(t, o), []any{}, "publish_list")
				wantAside(t, path, 1)
				wantAside(t, output, 1)
			})
		})
	}
}

func TestStartEmpty_LeavesJournalInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, path := savedSession(t, "")
		inUse, _, err := journal.Open(t.Context(), journal.Options{Directory: path})
		if err != nil {
			t.Fatal(err)
		}
		defer inUse.Close(t.Context())

		o.StartEmpty = true
		wantMentions(t, newScheduler(t, o).Start(t.Context()), "still in use")
		wantAside(t, path, 0)
		wantAside(t, batchDirectoryFor(path), 0)
	})
}

//go:build unix

package scheduler

import (
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gdask/gdask/core/scheduler/statefile"
)

// sharedDirectory returns a function that starts schedulers in one state directory. The one on port
// 7001 has left the dataset "first" there.
func sharedDirectory(t *testing.T) func(port string) *Scheduler {
	t.Helper()
	useDisk(t)
	directory := t.TempDir()
	startAt := func(port string) *Scheduler {
		return start(t, func(o *Options) {
			o.StateDirectory = directory
			o.Listen = []string{"tcp://127.0.0.1:" + port}
		})
	}

	s := startAt("7001")
	mustRequest(t, s, "publish_put", "name", "first", "keys", keysOf(), "data", 1)
	suspend(t, s)
	return startAt
}

func TestSharedDirectory_DisplacedSchedulerReturns(t *testing.T) {
	for other, want := range map[string][]any{"running": {"first"}, "shut down": {"first"}, "suspended": {"first", "second"}} {
		t.Run(other, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				startAt := sharedDirectory(t)
				second := startAt("7002")
				mustRequest(t, second, "publish_put", "name", "second", "keys", keysOf(), "data", 1)

				switch other {
				case "suspended":
					suspend(t, second)
				case "shut down":
					if err := second.Close(t.Context()); err != nil {
						t.Fatal(err)
					}
				}

				wantResponse(t, startAt("7001"), want, "publish_list")
				if other == "suspended" {
					wantResponse(t, startAt("7002"), want, "publish_list")
				}
			})
		})
	}
}

func TestSharedDirectory_ConcurrentStarts(t *testing.T) {
	for _, port := range []string{"7001", "7003"} {
		synctest.Test(t, func(t *testing.T) {
			startAt := sharedDirectory(t)
			var a, b *Scheduler
			var wg sync.WaitGroup
			wg.Go(func() { a = startAt(port) })
			wg.Go(func() { b = startAt("7002") })
			wg.Wait()

			inA := len(mustRequest(t, a, "publish_list").([]any))
			inB := len(mustRequest(t, b, "publish_list").([]any))
			if inA+inB != 1 || (port == "7001" && inA != 1) {
				t.Errorf("port %s has %d datasets, and port 7002 has %d", port, inA, inB)
			}
		})
	}
}

func TestRandomPort_LeavesNoBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, path := savedSession(t, "")
		o.Listen = []string{"tcp://127.0.0.1:7001"}
		wantResponse(t, startWithOptions(t, o), []any{"d"}, "publish_list")
		if entries := statefile.List(filepath.Dir(path)); len(entries) != 1 {
			t.Errorf("got %+v", entries)
		}
	})
}

//go:build unix

package scheduler

import (
	"path/filepath"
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

func TestSharedDirectory_OtherPortIsOtherScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startAt := sharedDirectory(t)
		second := startAt("7002")
		wantResponse(t, second, []any{}, "publish_list")
		mustRequest(t, second, "publish_put", "name", "second", "keys", keysOf(), "data", 1)
		suspend(t, second)

		wantResponse(t, startAt("7001"), []any{"first"}, "publish_list")
		wantResponse(t, startAt("7002"), []any{"second"}, "publish_list")
	})
}

func TestRandomPort_MovesToFixedPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, path := savedSession(t, "")
		o.Listen = []string{"tcp://127.0.0.1:7001"}
		wantResponse(t, startWithOptions(t, o), []any{"d"}, "publish_list")
		if entries := statefile.List(filepath.Dir(path)); len(entries) != 1 {
			t.Errorf("got %+v", entries)
		}
	})
}

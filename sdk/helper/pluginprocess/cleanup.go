package pluginprocess

import (
	"os"
	"path/filepath"
	"time"

	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/process"
	"github.com/gdask/gdask/sdk/security/schedulerfile"
)

// leftovers tracks the files that a killed parent cannot clean up: this process's private
// directory, the parent's run directory and lock file (removed by the last child to
// exit), the directory of a worker's nanny, and the parent's scheduler file, which contains
// the token and certificates. The next process to start plugins would remove them, but
// there may never be one.
type leftovers struct {
	dir    string // this process's private directory
	parent int    // parent PID
}

func newLeftovers() leftovers {
	return leftovers{dir: os.Getenv(process.RunDirEnv), parent: os.Getppid()}
}

// remove deletes the leftovers unless the parent is still running.
func (l leftovers) remove() {
	if !filepath.IsAbs(l.dir) || !l.orphaned(orphanTimeout) {
		return
	}

	schedulerfile.RemoveAbandoned()
	if nanny := os.Getenv(process.NannyDirectoryEnv); filepath.IsAbs(nanny) {
		// This repeats hosting.PurgeLeftovers, which only worker plugins link.
		_ = lockeddir.RemoveAbandoned(filepath.Dir(nanny), "worker-", ".lock")
	}

	if os.RemoveAll(l.dir) != nil {
		return
	}

	run := filepath.Dir(l.dir)
	if os.Remove(run) == nil { // fails while other plugins still have directories there
		_ = os.Remove(run + process.LockSuffix)
	}
}

// orphaned reports whether the parent has died. The lifeline closes shortly before the
// process is reparented, so orphaned waits up to timeout for the parent PID to change.
func (l leftovers) orphaned(timeout time.Duration) bool {
	const interval = 5 * time.Millisecond
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for range timeout / interval {
		if os.Getppid() != l.parent {
			return true
		}
		<-tick.C
	}
	return false
}

package cluster

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gdask/gdask/core/scheduler/journal"
	"github.com/gdask/gdask/core/scheduler/statefile"
	"github.com/gdask/gdask/sdk/helper/lockeddir"
	"github.com/gdask/gdask/sdk/helper/wait"
)

const (
	// handoverTimeout is how long a cluster may take to notice a signal and release its port.
	// After that, it is assumed to be staying.
	handoverTimeout = 3 * time.Second

	// startLockTimeout is how long a cluster waits for others that are starting in its state directory.
	startLockTimeout = time.Minute
)

// acquireStartLock keeps clusters that start at the same time from choosing the same journal. The
// turn must last until the scheduler has locked its journal. end may be called repeatedly.
func (o *LocalOptions) acquireStartLock(ctx context.Context) (end func()) {
	if !o.hasJournal() {
		return func() {}
	}

	ctx, cancel := context.WithTimeout(ctx, startLockTimeout)
	defer cancel()

	directory, _ := statefile.Directory(o.Scheduler.StateDirectory) // fails only for the default directory
	unlock, err := lockeddir.Lock(ctx, filepath.Join(directory, "starting.lock"))
	if err != nil { // the journal has its own lock, and reports an unusable directory
		return func() {}
	}
	return sync.OnceFunc(unlock)
}

// chooseStateDirectory lets several clusters run from one configuration, if it leaves the
// address open. The first uses the state directory, and the others its subdirectories
// cluster-2, cluster-3 and so on. Continuing a suspended cluster takes precedence.
func (o *LocalOptions) chooseStateDirectory(ctx context.Context) error {
	listen := o.Scheduler.Listen[0]
	automatic := strings.HasSuffix(listen, ":0") || strings.HasSuffix(listen, "://")
	if !o.hasJournal() || !automatic || o.Scheduler.JournalName != "" {
		return nil
	}

	configured := o.Scheduler.StateDirectory
	handoverCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), handoverTimeout) // a shorter wait would choose another
	defer cancel()

	// Choose the first directory with a journal that is not in use, or else the first without a journal.
	chosen := ""
	for n := 1; ; n++ {
		candidate := configured
		if n > 1 {
			candidate = filepath.Join(configured, "cluster-"+strconv.Itoa(n))
		}

		saved, _, err := readIdentity(candidate, o.Name, listen)
		if err != nil {
			return err
		}

		address := cmp.Or(saved.Address, listen)
		directory, err := statefile.JournalDirectory(candidate, address)
		if err != nil {
			return err
		}

		if isStillRunning(handoverCtx, directory, address) {
			continue
		}
		if pathExists(directory) {
			chosen = candidate
			break
		}

		chosen = cmp.Or(chosen, candidate)
		if !pathExists(candidate) {
			break
		}
	}

	if chosen != configured {
		o.Logger.Warn("several clusters share scheduler.state-directory, so this one keeps its journal in a subdirectory; "+
			"to control which cluster a restart continues, give each its own --name or --state-directory",
			"directory", chosen)
	}
	o.Scheduler.StateDirectory = chosen
	return nil
}

// isStillRunning reports whether a cluster has the journal and its port until ctx is done. One
// that is stopping releases its port first, and the scheduler then waits for the journal.
func isStillRunning(ctx context.Context, journalDirectory, address string) bool {
	for journal.IsLocked(journalDirectory) {
		if !strings.HasSuffix(address, "://") {
			_, err := tryPort(address)
			if err == nil {
				return false
			}
		}

		err := wait.Sleep(ctx, 20*time.Millisecond)
		if err != nil {
			return true
		}
	}
	return false
}

func pathExists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

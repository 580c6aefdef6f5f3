//go:build compatible

package compatibility_test

import (
	"path/filepath"
	"testing"
)

func TestUpgrade_StateLeavesCacheAndMoves(t *testing.T) {
	forReleases(t, firstWithJournal, func(t *testing.T, commit string) {
		old := releasedTree(t, commit)
		current := listingBinary(t, candidate(t))
		home := t.TempDir()
		cache := filepath.Join(home, ".cache")
		env := privateEnv(t, "XDG_CACHE_HOME="+cache, "XDG_STATE_HOME=", "HOME="+home)
		args := []string{"scheduler", "--dashboard-address=none", "--port=" + freePort(t)}

		scheduler := start(t, env, listingBinary(t, old), args...)
		runPython(t, env, old, "store_state", scheduler.says(t, "Scheduler at:"))
		scheduler.interrupt()

		scheduler = start(t, env, current, args...)
		scheduler.says(t, "Scheduler at:")
		scheduler.interrupt()
		removeAll(t, cache)

		scheduler = start(t, env, current,
			"scheduler", "--dashboard-address=none", args[2], "--state-directory="+filepath.Join(home, ".local/state/gdask"))
		address := scheduler.says(t, "Scheduler at:")
		startWorker(t, env, current, address, "--worker-class=python", "--resources=later=1")
		runPython(t, env, candidate(t), "check_state", address)
	})
}

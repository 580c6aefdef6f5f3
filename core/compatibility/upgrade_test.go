//go:build compatible

package compatibility_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// lastWithStateFile is the last release that saved a state file instead of a journal.
const lastWithStateFile = "9995d8c7"

// The released worker and program stay, and only the scheduler is replaced.
func TestSchedulerUpgradeKeepsTheSession(t *testing.T) {
	old := releasedTree(t, lastWithStateFile)
	released, current := listingBinary(t, old), listingBinary(t, thisTree)
	script, err := filepath.Abs("testdata/upgrade.py")
	if err != nil {
		t.Fatal(err)
	}
	env, signal := privateEnv(t, "GDASK_PYTHON="+python(t)), filepath.Join(t.TempDir(), "upgraded")
	scheduler := start(t, env, released, "scheduler", "--port=0", "--dashboard-address=none")
	address := scheduler.says(t, "Scheduler at:")
	start(t, env, released, "worker", address, "--worker-class=python", "--nthreads=2").says(t, "Worker at:")
	program := start(t, append(slices.Clip(env), "PYTHONPATH="+filepath.Join(old, "sdk", "python")), python(t), script, address, signal)
	program.says(t, "ready:")

	scheduler.stop()
	<-scheduler.ended
	port := address[strings.LastIndex(address, ":")+1:]
	start(t, env, current, "scheduler", "--port="+port, "--dashboard-address=none").says(t, "Scheduler at:")
	writeFile(t, signal, "")
	program.says(t, "checked:")
}

//go:build compatible

package compatibility_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// These tests apply while this tree has another protocol version than the baseline.

// refuses waits for the process to fail, and checks that it has said why.
func (p *process) refuses(t *testing.T, want ...string) {
	t.Helper()
	eventually(t, p.ended, func() bool {
		select {
		case <-p.ended:
			return true
		default:
			return false
		}
	})

	text := strings.Join(strings.Fields(p.text()), " ")
	for _, words := range want {
		if p.err == nil || !strings.Contains(text, words) {
			t.Errorf("got %v, want a failure that says %q", p.err, words)
		}
	}
}

func TestPeers_OfBaselineAreRefused(t *testing.T) {
	t.Parallel()
	baseline := baselineTree(t)
	env := privateEnv(t)
	scheduler := start(t, env, command(t, thisTree(t)), "scheduler", "--port=0", "--dashboard-address=none")
	address := scheduler.says(t, "Scheduler at:")

	startPython(t, env, baseline, "tasks", address).refuses(t, "ImportError", "upgrade the package")
	scheduler.says(t, "upgrade that Python package")

	// These can abandon their own handshake once they have read the scheduler's, which then never learns their version.
	start(t, env, command(t, baseline), "worker", address).refuses(t, "upgrade this program")
	start(t, env, command(t, baseline), "status", address).refuses(t, "upgrade this program")
}

func TestPeers_RefuseSchedulerOfBaseline(t *testing.T) {
	t.Parallel()
	tree := thisTree(t)
	env := privateEnv(t)
	address := startCluster(t, env, command(t, baselineTree(t)), "scheduler")

	start(t, env, command(t, tree), "worker", address).refuses(t, "protocol version 1", "restart the peer")
	start(t, env, command(t, tree), "status", address).refuses(t, "protocol version 1", "stop the scheduler with a signal")
	startPython(t, env, tree, "tasks", address).refuses(t, "has version 1", "restart the cluster")
}

func TestPeers_OwnEngineOfBaselineMustBeRebuilt(t *testing.T) {
	t.Parallel()
	plugin := userBinary(t, baselineTree(t), "engines")

	for _, settings := range []string{"args: [plain], engine: own", "args: [functions]", "args: [chdir]"} {
		env := privateEnv(t, classConfig(t, "engines", plugin, settings))
		cluster := start(t, env, command(t, thisTree(t)), "--n-workers=1", "--port=0", "--dashboard-address=none")
		cluster.refuses(t, "protocol version 1", "rebuild the plugin")
	}
}

func TestPeers_WorkerRefusesPackageOfBaseline(t *testing.T) {
	t.Parallel()
	env := privateEnv(t, pythonPath(baselineTree(t)))
	address := startCluster(t, env, command(t, thisTree(t)), "--n-workers=1")

	runPython(t, env, thisTree(t), "tasks", address) // they do not import it
	startPython(t, env, thisTree(t), "import_in_task", address).refuses(t, "protocol version 1", "upgrade that package")
}

func TestPeers_RunningBackgroundClusterKeepsBatches(t *testing.T) {
	t.Parallel()
	c := newBackgroundCluster(t, command(t, baselineTree(t)))
	startRows(t, c)

	c.gdask = command(t, thisTree(t))
	_, err := tryRun(t.Context(), "/", c.env, c.gdask, "submit", "background", "--", "true")
	if err == nil {
		t.Fatal("the batch was submitted to a cluster of another version")
	}

	advice := regexp.MustCompile("`kill (\\d+)`").FindStringSubmatch(err.Error())
	if advice == nil || advice[1] != strconv.Itoa(c.started(t).Pid) {
		t.Fatalf("the error does not name the cluster's process: %v", err)
	}

	if err := os.Remove(filepath.Join(c.home, recordingFile)); err != nil {
		t.Fatal(err)
	}
	c.signal(t, syscall.SIGTERM)

	c.finishInterruptedTask(t)
	c.wantOutput(t, "old done", "old failed", "new running")
}
